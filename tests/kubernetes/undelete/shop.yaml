# The namespace that the cases `serial::undelete` delete. They replace NAMESPACE, and DATABASE_UID with that of the Database `db`.
apiVersion: v1
kind: PersistentVolume
metadata: { name: NAMESPACE }
spec:
  accessModes: [ReadWriteOnce]
  capacity: { storage: 1Gi }
  persistentVolumeReclaimPolicy: Retain
  claimRef: { namespace: NAMESPACE, name: data-db-0 }
  csi: { driver: example.com, volumeHandle: NAMESPACE }
---
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Secret
  metadata:
    name: password
    ownerReferences: &database [{ apiVersion: example.com/v1, kind: Database, name: db, uid: DATABASE_UID, controller: true }]
  data: { password: c2VjcmV0 }
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: { name: data-db-0, ownerReferences: *database }
  spec: &claim { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: { name: db, ownerReferences: *database }
  spec:
    serviceName: db
    selector: { matchLabels: { app: db } }
    template:
      metadata: { labels: { app: db } }
      spec: { containers: &containers [{ name: main, image: "lab/init:1" }] }
    volumeClaimTemplates: [{ metadata: { name: data }, spec: *claim }]
- apiVersion: v1
  kind: Service
  metadata: { name: db, ownerReferences: *database }
  spec: { clusterIP: None, selector: { app: db } }
- apiVersion: v1
  kind: ServiceAccount
  metadata: { name: web }
- apiVersion: v1
  kind: Secret
  metadata: { name: token, annotations: { kubernetes.io/service-account.name: web } }
  type: kubernetes.io/service-account-token
- apiVersion: v1
  kind: ConfigMap
  metadata: { name: settings, labels: { app: web } }
  data: { color: blue }
- apiVersion: apps/v1
  kind: Deployment
  metadata: { name: web }
  spec:
    replicas: 2
    selector: { matchLabels: { app: web } }
    template:
      metadata: { labels: { app: web } }
      spec: { serviceAccountName: web, containers: *containers }
- apiVersion: v1
  kind: Service
  metadata: { name: web }
  spec: { type: NodePort, selector: { app: web }, ports: [{ port: 80 }] }
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: { name: "web:reader" }
  rules: [{ apiGroups: [""], resources: [configmaps], verbs: [get] }]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: { name: "web:reader" }
  roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: "web:reader" }
  subjects: [{ kind: ServiceAccount, name: web }]
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: { name: deny }
  spec: { podSelector: {} }
- apiVersion: batch/v1
  kind: Job
  metadata: { name: migrate }
  spec: &job { template: { spec: { restartPolicy: Never, containers: *containers } } }
- apiVersion: batch/v1
  kind: CronJob
  metadata: { name: bill }
  spec: { schedule: "0 0 29 2 *", jobTemplate: { spec: *job } }
- apiVersion: v1
  kind: ResourceQuota
  metadata: { name: pods }
  spec: { hard: { pods: "4" } }
