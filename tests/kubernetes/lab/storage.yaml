apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: lab
  annotations: { storageclass.kubernetes.io/is-default-class: "true" }
provisioner: metastore.io/lab
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: lab-fixed
provisioner: metastore.io/lab
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: lab-rationed
provisioner: metastore.io/lab
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
