apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    metastore.io/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    controller: true
    kind: MetaStoreCluster
    name: orders
    uid: 6f1c
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    metastore.io/cluster: orders
  name: orders-peer
  namespace: shop
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    controller: true
    kind: MetaStoreCluster
    name: orders
    uid: 6f1c
spec:
  clusterIP: None
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  - name: peer
    port: 2380
    protocol: TCP
    targetPort: peer
  publishNotReadyAddresses: true
  selector:
    metastore.io/cluster: orders
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    metastore.io/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    controller: true
    kind: MetaStoreCluster
    name: orders
    uid: 6f1c
spec:
  ports:
  - name: client
    port: 2379
    protocol: TCP
    targetPort: client
  publishNotReadyAddresses: false
  selector:
    metastore.io/cluster: orders
  type: ClusterIP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    metastore.io/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    controller: true
    kind: MetaStoreCluster
    name: orders
    uid: 6f1c
spec:
  maxUnavailable: null
  minAvailable: 2
  selector:
    matchLabels:
      metastore.io/cluster: orders
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: metastore-operator
    app.kubernetes.io/name: metastore
    metastore.io/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: metastore.io/v1alpha1
    controller: true
    kind: MetaStoreCluster
    name: orders
    uid: 6f1c
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      metastore.io/cluster: orders
  serviceName: orders-peer
  template:
    metadata:
      annotations:
        metastore.io/initial-cluster-state: existing
        metastore.io/template: 043b05711cf1d9f0
      labels:
        app.kubernetes.io/instance: orders
        app.kubernetes.io/managed-by: metastore-operator
        app.kubernetes.io/name: metastore
        app.kubernetes.io/version: 1.0.0
        metastore.io/cluster: orders
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  metastore.io/cluster: orders
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/metastore/data
        - --storage-engine=rocksdb
        - --initial-cluster-token=6f1c
        - --listen-peer-urls=https://0.0.0.0:2380
        - --listen-client-urls=https://0.0.0.0:2379
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --initial-advertise-peer-urls=https://$(POD_NAME).orders-peer.shop.svc.cluster.local:2380
        - --advertise-client-urls=https://$(POD_NAME).orders-peer.shop.svc.cluster.local:2379
        - --cert-file=/etc/metastore/server/tls.crt
        - --key-file=/etc/metastore/server/tls.key
        - --trusted-ca-file=/etc/metastore/server/ca.crt
        - --client-cert-auth=true
        - --peer-cert-file=/etc/metastore/peer/tls.crt
        - --peer-key-file=/etc/metastore/peer/tls.key
        - --peer-trusted-ca-file=/etc/metastore/peer/ca.crt
        - --peer-client-cert-auth=true
        - --peer-skip-client-san-verification=true
        command:
        - metastore
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: ETCD_INITIAL_CLUSTER
          valueFrom:
            fieldRef:
              fieldPath: metadata.annotations['metastore.io/initial-cluster']
        - name: ETCD_INITIAL_CLUSTER_STATE
          valueFrom:
            fieldRef:
              fieldPath: metadata.annotations['metastore.io/initial-cluster-state']
        image: registry.example/metastore:1.0.0
        lifecycle:
          preStop:
            sleep:
              seconds: 5
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: metrics
          periodSeconds: 10
          timeoutSeconds: 5
        name: metastore
        ports:
        - containerPort: 2379
          name: client
          protocol: TCP
        - containerPort: 2380
          name: peer
          protocol: TCP
        - containerPort: 2381
          name: metrics
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: metrics
          periodSeconds: 5
          timeoutSeconds: 5
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 360
          httpGet:
            path: /livez
            port: metrics
          periodSeconds: 5
          timeoutSeconds: 5
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /var/lib/metastore
          name: data
        - mountPath: /etc/metastore/server
          name: server
          readOnly: true
        - mountPath: /etc/metastore/peer
          name: peer
          readOnly: true
      enableServiceLinks: false
      initContainers:
      - command:
        - metastore-volume
        - look
        - /var/lib/metastore
        - /dev/termination-log
        env:
        - name: INCARNATION
          valueFrom:
            fieldRef:
              fieldPath: metadata.annotations['metastore.io/incarnation']
        image: registry.example/metastore:1.0.0
        name: volume
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /var/lib/metastore
          name: data
        - mountPath: /etc/metastore/identity
          name: identity
          readOnly: true
      - command:
        - metastore-volume
        - wait
        - /var/lib/metastore
        - /etc/metastore/identity/volume
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: HALTED
          valueFrom:
            fieldRef:
              fieldPath: metadata.annotations['metastore.io/halted']
        image: registry.example/metastore:1.0.0
        name: identity
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /var/lib/metastore
          name: data
        - mountPath: /etc/metastore/identity
          name: identity
          readOnly: true
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: orders
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            metastore.io/cluster: orders
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - downwardAPI:
          items:
          - fieldRef:
              fieldPath: metadata.annotations['metastore.io/volume']
            path: volume
        name: identity
      - name: server
        secret:
          defaultMode: 288
          secretName: orders-server-tls
      - name: peer
        secret:
          defaultMode: 288
          secretName: orders-peer-tls
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      labels:
        metastore.io/cluster: orders
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 8Gi
