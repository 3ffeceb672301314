# Generated from charts/metastore-operator by `make manifests`. It can be applied in any namespace.
---
# Source: metastore-operator/templates/deployment.yaml
# At least one of several operators remains while nodes are drained. A single operator does not block the drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: metastore-operator
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: metastore-operator
      app.kubernetes.io/instance: metastore-operator

---
# Source: metastore-operator/templates/rights.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: metastore-operator
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0

---
# Source: metastore-operator/templates/definitions.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: metastorebackups.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - metastore
    kind: MetaStoreBackup
    plural: metastorebackups
    shortNames:
    - msb
    singular: metastorebackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Succeeded')].status
      name: Succeeded
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Status
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.sizeBytes
      name: Bytes
      priority: 1
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Continuous')].status
      name: Continuous
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A copy of a cluster's data, in etcd's format.
        properties:
          spec:
            description: |-
              A copy of a cluster's data, in etcd's format. Deleting the object does not delete its file. A
              schedule deletes the files of its expired backups together with the objects.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              continuous:
                description: |-
                  Archives the changes since the backup next to its file, so that the cluster can be restored
                  to any later point in time. If a schedule created the backup, archiving ends when a later
                  backup takes over.
                properties:
                  intervalSeconds:
                    default: 10
                    description: |-
                      Maximum time in seconds until a change is archived. If the cluster is lost, the changes of
                      this period may be lost with it.
                    format: int32
                    maximum: 60
                    minimum: 1
                    type: integer
                type: object
              copyOf:
                description: |-
                  Name of the MetaStoreBackup of which this is a copy. The changes that are archived by then
                  are copied as well. No member is needed. The copy is read again and has the SHA-256 of its
                  original; `verify` has no effect.
                maxLength: 253
                minLength: 1
                type: string
              destination:
                description: |-
                  Location of the file: `<name>-<first 8 digits of the uid>.db.gz` in the directory `path`,
                  compressed with gzip.
                properties:
                  azure:
                    description: A container of Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        type: string
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `accountKey`, an access key of the
                          account.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the account, unless it is in the global
                          Azure.
                        maxLength: 512
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the container.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  claim:
                    description: A directory of a PersistentVolumeClaim.
                    properties:
                      name:
                        description: Name of the claim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in its volume.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: a path within the volume, without ..
                          rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                            part == ''..'')'
                    required:
                    - name
                    type: object
                  gcs:
                    description: A bucket of Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `serviceAccountKey`, the JSON file
                          of a service account's key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  s3:
                    description: A bucket of S3 or of a compatible service.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                      caSecretName:
                        description: 'Secret with `ca.crt`: CA certificates that are
                          trusted in addition to the public ones.'
                        maxLength: 253
                        minLength: 1
                        type: string
                      credentialsSecretName:
                        description: |-
                          Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                          them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                          `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the service, unless it is that of Amazon.
                        maxLength: 512
                        minLength: 1
                        type: string
                      kmsKeyId:
                        description: ID or ARN of the key for `aws:kms`; the account's
                          default key for S3 if absent.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      region:
                        description: Region of the bucket; that in the Secret or `us-east-1`
                          if absent.
                        maxLength: 64
                        minLength: 1
                        type: string
                      serverSideEncryption:
                        description: Server-side encryption; the bucket's default
                          if absent.
                        enum:
                        - AES256
                        - aws:kms
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      virtualHostedStyle:
                        default: false
                        description: |-
                          Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                          not contain the bucket in either case.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                    - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                      rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                        && self.serverSideEncryption == ''aws:kms'')'
                type: object
                x-kubernetes-validations:
                - message: 'name one place: s3, gcs, azure or claim'
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named,
                    named).size() == 1'
              verify:
                default: true
                description: Whether the backup is restored into a temporary member,
                  to compare the hashes.
                type: boolean
            required:
            - clusterName
            - destination
            type: object
            x-kubernetes-validations:
            - message: a copy has the changes that are stored behind its original
                by then, and no later ones
              rule: '!has(self.copyOf) || !has(self.continuous)'
          status:
            default:
              observedGeneration: -1
            description: Result of a backup.
            properties:
              completedAt:
                description: Time when the file was written and, if requested, verified.
                format: date-time
                type: string
              conditions:
                description: 'Conditions: `Succeeded`, `Verified`, `Continuous`, `Ready`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              location:
                description: Location of the file.
                type: string
              mayHaveChanges:
                description: |-
                  Whether a copy may have archived changes: it has none if its original had none. Absent if
                  unknown.
                type: boolean
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              revision:
                description: Revision of the data.
                format: int64
                type: integer
              sha256:
                description: SHA-256 of the file in hexadecimal.
                type: string
              sizeBytes:
                description: Compressed size of the file.
                format: int64
                type: integer
              startedAt:
                description: Start time.
                format: date-time
                type: string
              version:
                description: |-
                  etcd's storage version of the file, such as `3.7.0`. etcd can restore it from that version
                  on.
                type: string
            type: object
        required:
        - spec
        title: MetaStoreBackup
        type: object
        x-kubernetes-validations:
        - message: the spec of a backup cannot be changed after its file is written;
            create another one
          rule: self.spec == oldSelf.spec || !has(self.status) || !has(self.status.location)
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Succeeded')].status
      name: Succeeded
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Status
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.sizeBytes
      name: Bytes
      priority: 1
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Continuous')].status
      name: Continuous
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: A copy of a cluster's data, in etcd's format.
        properties:
          spec:
            description: |-
              A copy of a cluster's data, in etcd's format. Deleting the object does not delete its file. A
              schedule deletes the files of its expired backups together with the objects.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              continuous:
                description: |-
                  Archives the changes since the backup next to its file, so that the cluster can be restored
                  to any later point in time. If a schedule created the backup, archiving ends when a later
                  backup takes over.
                properties:
                  intervalSeconds:
                    default: 10
                    description: |-
                      Maximum time in seconds until a change is archived. If the cluster is lost, the changes of
                      this period may be lost with it.
                    format: int32
                    maximum: 60
                    minimum: 1
                    type: integer
                type: object
              copyOf:
                description: |-
                  Name of the MetaStoreBackup of which this is a copy. The changes that are archived by then
                  are copied as well. No member is needed. The copy is read again and has the SHA-256 of its
                  original; `verify` has no effect.
                maxLength: 253
                minLength: 1
                type: string
              destination:
                description: |-
                  Location of the file: `<name>-<first 8 digits of the uid>.db.gz` in the directory `path`,
                  compressed with gzip.
                properties:
                  azure:
                    description: A container of Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        type: string
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `accountKey`, an access key of the
                          account.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the account, unless it is in the global
                          Azure.
                        maxLength: 512
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the container.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  claim:
                    description: A directory of a PersistentVolumeClaim.
                    properties:
                      name:
                        description: Name of the claim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in its volume.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: a path within the volume, without ..
                          rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                            part == ''..'')'
                    required:
                    - name
                    type: object
                  gcs:
                    description: A bucket of Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `serviceAccountKey`, the JSON file
                          of a service account's key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  s3:
                    description: A bucket of S3 or of a compatible service.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                      caSecretName:
                        description: 'Secret with `ca.crt`: CA certificates that are
                          trusted in addition to the public ones.'
                        maxLength: 253
                        minLength: 1
                        type: string
                      credentialsSecretName:
                        description: |-
                          Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                          them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                          `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the service, unless it is that of Amazon.
                        maxLength: 512
                        minLength: 1
                        type: string
                      kmsKeyId:
                        description: ID or ARN of the key for `aws:kms`; the account's
                          default key for S3 if absent.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      region:
                        description: Region of the bucket; that in the Secret or `us-east-1`
                          if absent.
                        maxLength: 64
                        minLength: 1
                        type: string
                      serverSideEncryption:
                        description: Server-side encryption; the bucket's default
                          if absent.
                        enum:
                        - AES256
                        - aws:kms
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      virtualHostedStyle:
                        default: false
                        description: |-
                          Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                          not contain the bucket in either case.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                    - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                      rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                        && self.serverSideEncryption == ''aws:kms'')'
                type: object
                x-kubernetes-validations:
                - message: 'name one place: s3, gcs, azure or claim'
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named,
                    named).size() == 1'
              verify:
                default: true
                description: Whether the backup is restored into a temporary member,
                  to compare the hashes.
                type: boolean
            required:
            - clusterName
            - destination
            type: object
            x-kubernetes-validations:
            - message: a copy has the changes that are stored behind its original
                by then, and no later ones
              rule: '!has(self.copyOf) || !has(self.continuous)'
          status:
            default:
              observedGeneration: -1
            description: Result of a backup.
            properties:
              completedAt:
                description: Time when the file was written and, if requested, verified.
                format: date-time
                type: string
              conditions:
                description: 'Conditions: `Succeeded`, `Verified`, `Continuous`, `Ready`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              location:
                description: Location of the file.
                type: string
              mayHaveChanges:
                description: |-
                  Whether a copy may have archived changes: it has none if its original had none. Absent if
                  unknown.
                type: boolean
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              revision:
                description: Revision of the data.
                format: int64
                type: integer
              sha256:
                description: SHA-256 of the file in hexadecimal.
                type: string
              sizeBytes:
                description: Compressed size of the file.
                format: int64
                type: integer
              startedAt:
                description: Start time.
                format: date-time
                type: string
              version:
                description: |-
                  etcd's storage version of the file, such as `3.7.0`. etcd can restore it from that version
                  on.
                type: string
            type: object
        required:
        - spec
        title: MetaStoreBackup
        type: object
        x-kubernetes-validations:
        - message: the spec of a backup cannot be changed after its file is written;
            create another one
          rule: self.spec == oldSelf.spec || !has(self.status) || !has(self.status.location)
    served: true
    storage: false
    subresources:
      status: {}

---
# Source: metastore-operator/templates/definitions.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: metastorebackupschedules.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - metastore
    kind: MetaStoreBackupSchedule
    plural: metastorebackupschedules
    shortNames:
    - msbs
    singular: metastorebackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .spec.suspended
      name: Suspended
      type: boolean
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='BackupHealthy')].reason
      name: Status
      type: string
    - jsonPath: .status.lastSuccessfulTime
      name: Last success
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='BackupHealthy')].message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Scheduled backups of a cluster, and their retention.
        properties:
          spec:
            description: |-
              Scheduled backups of a cluster, and their retention. Only one backup runs at a time, and one
              backup makes up for all missed times. Deleting the schedule does not delete its backups.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              continuous:
                description: |-
                  Archives all changes continuously, so that the cluster can be restored to any point in time
                  since a backup. If archiving cannot continue, another backup is created.
                properties:
                  intervalSeconds:
                    default: 10
                    description: |-
                      Maximum time in seconds until a change is archived. If the cluster is lost, the changes of
                      this period may be lost with it.
                    format: int32
                    maximum: 60
                    minimum: 1
                    type: integer
                type: object
              copies:
                description: |-
                  Copies each successful backup to a second location. Existing copies remain when this is
                  removed.
                properties:
                  destination:
                    description: Location where copies are written.
                    properties:
                      azure:
                        description: A container of Azure Blob Storage.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            type: string
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `accountKey`, an access key of
                              the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global
                              Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      claim:
                        description: A directory of a PersistentVolumeClaim.
                        properties:
                          name:
                            description: Name of the claim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                                part == ''..'')'
                        required:
                        - name
                        type: object
                      gcs:
                        description: A bucket of Google Cloud Storage.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `serviceAccountKey`, the JSON
                              file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      s3:
                        description: A bucket of S3 or of a compatible service.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                          caSecretName:
                            description: 'Secret with `ca.crt`: CA certificates that
                              are trusted in addition to the public ones.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          credentialsSecretName:
                            description: |-
                              Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                              them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                              `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the service, unless it is that of
                              Amazon.
                            maxLength: 512
                            minLength: 1
                            type: string
                          kmsKeyId:
                            description: ID or ARN of the key for `aws:kms`; the account's
                              default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret
                              or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default
                              if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          virtualHostedStyle:
                            default: false
                            description: |-
                              Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                              not contain the bucket in either case.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                        - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                            && self.serverSideEncryption == ''aws:kms'')'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one place: s3, gcs, azure or claim'
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named,
                        named).size() == 1'
                  retention:
                    default:
                      count: 14
                    description: How long they are retained.
                    properties:
                      count:
                        default: 14
                        description: Number of the newest successful backups to retain.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      daily:
                        description: |-
                          Number of days for which the last backup is also retained, in UTC; days without a backup do
                          not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      days:
                        description: Maximum age of a backup in days. Older ones are
                          deleted in any case.
                        format: int32
                        maximum: 3650
                        minimum: 1
                        type: integer
                      hourly:
                        description: |-
                          Number of hours for which the last backup is also retained, in UTC; hours without a backup
                          do not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      monthly:
                        description: |-
                          Number of months for which the last backup is also retained, in UTC; months without a backup
                          do not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      weekly:
                        description: |-
                          Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                          weeks without a backup do not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                    type: object
                required:
                - destination
                type: object
              destination:
                description: Location where backups are written.
                properties:
                  azure:
                    description: A container of Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        type: string
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `accountKey`, an access key of the
                          account.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the account, unless it is in the global
                          Azure.
                        maxLength: 512
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the container.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  claim:
                    description: A directory of a PersistentVolumeClaim.
                    properties:
                      name:
                        description: Name of the claim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in its volume.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: a path within the volume, without ..
                          rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                            part == ''..'')'
                    required:
                    - name
                    type: object
                  gcs:
                    description: A bucket of Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `serviceAccountKey`, the JSON file
                          of a service account's key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  s3:
                    description: A bucket of S3 or of a compatible service.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                      caSecretName:
                        description: 'Secret with `ca.crt`: CA certificates that are
                          trusted in addition to the public ones.'
                        maxLength: 253
                        minLength: 1
                        type: string
                      credentialsSecretName:
                        description: |-
                          Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                          them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                          `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the service, unless it is that of Amazon.
                        maxLength: 512
                        minLength: 1
                        type: string
                      kmsKeyId:
                        description: ID or ARN of the key for `aws:kms`; the account's
                          default key for S3 if absent.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      region:
                        description: Region of the bucket; that in the Secret or `us-east-1`
                          if absent.
                        maxLength: 64
                        minLength: 1
                        type: string
                      serverSideEncryption:
                        description: Server-side encryption; the bucket's default
                          if absent.
                        enum:
                        - AES256
                        - aws:kms
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      virtualHostedStyle:
                        default: false
                        description: |-
                          Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                          not contain the bucket in either case.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                    - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                      rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                        && self.serverSideEncryption == ''aws:kms'')'
                type: object
                x-kubernetes-validations:
                - message: 'name one place: s3, gcs, azure or claim'
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named,
                    named).size() == 1'
              retention:
                default:
                  count: 14
                description: How long they are retained.
                properties:
                  count:
                    default: 14
                    description: Number of the newest successful backups to retain.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  daily:
                    description: |-
                      Number of days for which the last backup is also retained, in UTC; days without a backup do
                      not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  days:
                    description: Maximum age of a backup in days. Older ones are deleted
                      in any case.
                    format: int32
                    maximum: 3650
                    minimum: 1
                    type: integer
                  hourly:
                    description: |-
                      Number of hours for which the last backup is also retained, in UTC; hours without a backup
                      do not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  monthly:
                    description: |-
                      Number of months for which the last backup is also retained, in UTC; months without a backup
                      do not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  weekly:
                    description: |-
                      Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                      weeks without a backup do not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                type: object
              schedule:
                description: Cron schedule in UTC, such as `0 */6 * * *` or `@daily`.
                maxLength: 64
                minLength: 1
                type: string
              suspended:
                default: false
                description: While true, no backups are created and no changes archived.
                type: boolean
              verify:
                default: true
                description: Whether each backup is restored into a temporary member,
                  to compare the hashes.
                type: boolean
            required:
            - clusterName
            - destination
            - schedule
            type: object
          status:
            default:
              observedGeneration: -1
            description: Result of a schedule.
            properties:
              conditions:
                description: 'Conditions: `BackupHealthy`, `Ready`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lastScheduleTime:
                description: Time when the last backup was started.
                format: date-time
                type: string
              lastSuccessfulTime:
                description: Time when the last successful backup was completed.
                format: date-time
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MetaStoreBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: 'the name may have 52 characters: names of backups are made from
            it'
          rule: size(self.metadata.name) <= 52
        - fieldPath: .spec.clusterName
          message: a schedule keeps its cluster; create another one
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status)
            && has(self.status.conditions) && self.status.conditions.exists(condition,
            condition.reason == 'ClusterMissing')
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .spec.suspended
      name: Suspended
      type: boolean
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='BackupHealthy')].reason
      name: Status
      type: string
    - jsonPath: .status.lastSuccessfulTime
      name: Last success
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='BackupHealthy')].message
      name: Message
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: Scheduled backups of a cluster, and their retention.
        properties:
          spec:
            description: |-
              Scheduled backups of a cluster, and their retention. Only one backup runs at a time, and one
              backup makes up for all missed times. Deleting the schedule does not delete its backups.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              continuous:
                description: |-
                  Archives all changes continuously, so that the cluster can be restored to any point in time
                  since a backup. If archiving cannot continue, another backup is created.
                properties:
                  intervalSeconds:
                    default: 10
                    description: |-
                      Maximum time in seconds until a change is archived. If the cluster is lost, the changes of
                      this period may be lost with it.
                    format: int32
                    maximum: 60
                    minimum: 1
                    type: integer
                type: object
              copies:
                description: |-
                  Copies each successful backup to a second location. Existing copies remain when this is
                  removed.
                properties:
                  destination:
                    description: Location where copies are written.
                    properties:
                      azure:
                        description: A container of Azure Blob Storage.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            type: string
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `accountKey`, an access key of
                              the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global
                              Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      claim:
                        description: A directory of a PersistentVolumeClaim.
                        properties:
                          name:
                            description: Name of the claim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                                part == ''..'')'
                        required:
                        - name
                        type: object
                      gcs:
                        description: A bucket of Google Cloud Storage.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `serviceAccountKey`, the JSON
                              file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      s3:
                        description: A bucket of S3 or of a compatible service.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                          caSecretName:
                            description: 'Secret with `ca.crt`: CA certificates that
                              are trusted in addition to the public ones.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          credentialsSecretName:
                            description: |-
                              Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                              them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                              `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the service, unless it is that of
                              Amazon.
                            maxLength: 512
                            minLength: 1
                            type: string
                          kmsKeyId:
                            description: ID or ARN of the key for `aws:kms`; the account's
                              default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret
                              or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default
                              if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          virtualHostedStyle:
                            default: false
                            description: |-
                              Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                              not contain the bucket in either case.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                        - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                            && self.serverSideEncryption == ''aws:kms'')'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one place: s3, gcs, azure or claim'
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named,
                        named).size() == 1'
                  retention:
                    default:
                      count: 14
                    description: How long they are retained.
                    properties:
                      count:
                        default: 14
                        description: Number of the newest successful backups to retain.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      daily:
                        description: |-
                          Number of days for which the last backup is also retained, in UTC; days without a backup do
                          not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      days:
                        description: Maximum age of a backup in days. Older ones are
                          deleted in any case.
                        format: int32
                        maximum: 3650
                        minimum: 1
                        type: integer
                      hourly:
                        description: |-
                          Number of hours for which the last backup is also retained, in UTC; hours without a backup
                          do not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      monthly:
                        description: |-
                          Number of months for which the last backup is also retained, in UTC; months without a backup
                          do not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                      weekly:
                        description: |-
                          Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                          weeks without a backup do not count.
                        format: int32
                        maximum: 1000
                        minimum: 1
                        type: integer
                    type: object
                required:
                - destination
                type: object
              destination:
                description: Location where backups are written.
                properties:
                  azure:
                    description: A container of Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        type: string
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `accountKey`, an access key of the
                          account.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the account, unless it is in the global
                          Azure.
                        maxLength: 512
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the container.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  claim:
                    description: A directory of a PersistentVolumeClaim.
                    properties:
                      name:
                        description: Name of the claim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in its volume.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: a path within the volume, without ..
                          rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                            part == ''..'')'
                    required:
                    - name
                    type: object
                  gcs:
                    description: A bucket of Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                      credentialsSecretName:
                        description: Secret with `serviceAccountKey`, the JSON file
                          of a service account's key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  s3:
                    description: A bucket of S3 or of a compatible service.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                      caSecretName:
                        description: 'Secret with `ca.crt`: CA certificates that are
                          trusted in addition to the public ones.'
                        maxLength: 253
                        minLength: 1
                        type: string
                      credentialsSecretName:
                        description: |-
                          Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                          them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                          `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the service, unless it is that of Amazon.
                        maxLength: 512
                        minLength: 1
                        type: string
                      kmsKeyId:
                        description: ID or ARN of the key for `aws:kms`; the account's
                          default key for S3 if absent.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      region:
                        description: Region of the bucket; that in the Secret or `us-east-1`
                          if absent.
                        maxLength: 64
                        minLength: 1
                        type: string
                      serverSideEncryption:
                        description: Server-side encryption; the bucket's default
                          if absent.
                        enum:
                        - AES256
                        - aws:kms
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods
                          use to access the file, instead of a key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      virtualHostedStyle:
                        default: false
                        description: |-
                          Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                          not contain the bucket in either case.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: name credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                    - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                      rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                        && self.serverSideEncryption == ''aws:kms'')'
                type: object
                x-kubernetes-validations:
                - message: 'name one place: s3, gcs, azure or claim'
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named,
                    named).size() == 1'
              retention:
                default:
                  count: 14
                description: How long they are retained.
                properties:
                  count:
                    default: 14
                    description: Number of the newest successful backups to retain.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  daily:
                    description: |-
                      Number of days for which the last backup is also retained, in UTC; days without a backup do
                      not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  days:
                    description: Maximum age of a backup in days. Older ones are deleted
                      in any case.
                    format: int32
                    maximum: 3650
                    minimum: 1
                    type: integer
                  hourly:
                    description: |-
                      Number of hours for which the last backup is also retained, in UTC; hours without a backup
                      do not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  monthly:
                    description: |-
                      Number of months for which the last backup is also retained, in UTC; months without a backup
                      do not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  weekly:
                    description: |-
                      Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                      weeks without a backup do not count.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                type: object
              schedule:
                description: Cron schedule in UTC, such as `0 */6 * * *` or `@daily`.
                maxLength: 64
                minLength: 1
                type: string
              suspended:
                default: false
                description: While true, no backups are created and no changes archived.
                type: boolean
              verify:
                default: true
                description: Whether each backup is restored into a temporary member,
                  to compare the hashes.
                type: boolean
            required:
            - clusterName
            - destination
            - schedule
            type: object
          status:
            default:
              observedGeneration: -1
            description: Result of a schedule.
            properties:
              conditions:
                description: 'Conditions: `BackupHealthy`, `Ready`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lastScheduleTime:
                description: Time when the last backup was started.
                format: date-time
                type: string
              lastSuccessfulTime:
                description: Time when the last successful backup was completed.
                format: date-time
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MetaStoreBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: 'the name may have 52 characters: names of backups are made from
            it'
          rule: size(self.metadata.name) <= 52
        - fieldPath: .spec.clusterName
          message: a schedule keeps its cluster; create another one
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status)
            && has(self.status.conditions) && self.status.conditions.exists(condition,
            condition.reason == 'ClusterMissing')
    served: true
    storage: false
    subresources:
      status: {}

---
# Source: metastore-operator/templates/definitions.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: metastoreclusters.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - metastore
    kind: MetaStoreCluster
    plural: metastoreclusters
    shortNames:
    - msc
    singular: metastorecluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.ready
      name: Ready
      type: string
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .status.conditions[?(@.type=='Available')].status
      name: Available
      type: string
    - jsonPath: .status.conditions[?(@.type=='Progressing')].reason
      name: Status
      type: string
    - jsonPath: .status.leader
      name: Leader
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Progressing')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='FaultTolerant')].status
      name: Fault-Tolerant
      type: string
    - jsonPath: .status.conditions[?(@.type=='BackupHealthy')].status
      name: Backup-Healthy
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A cluster of MetaStore, a metadata store that speaks etcd's protocol.
        properties:
          spec:
            description: 'A cluster of MetaStore: its members, their storage, and
              how clients reach them.'
            properties:
              auth:
                default:
                  enabled: false
                description: Users and their permissions.
                properties:
                  enabled:
                    default: false
                    description: |-
                      Whether clients must authenticate. MetaStoreUser and MetaStoreRole define all users and
                      roles except root.
                    type: boolean
                  jwt:
                    description: |-
                      JSON web tokens for clients that authenticate with a password: members sign them and do not
                      store them. Simple tokens if absent.
                    properties:
                      secretName:
                        description: |-
                          Secret with the key under `tls.key`: PEM, or any secret text for HS256, HS384 and HS512. For
                          these the operator creates one if absent.
                        maxLength: 253
                        minLength: 1
                        type: string
                      signMethod:
                        default: HS256
                        description: The signing method.
                        enum:
                        - HS256
                        - HS384
                        - HS512
                        - RS256
                        - RS384
                        - RS512
                        - PS256
                        - PS384
                        - PS512
                        - ES256
                        - ES384
                        - EdDSA
                        type: string
                      ttlSeconds:
                        default: 300
                        description: Lifetime of a token in seconds.
                        format: int32
                        minimum: 1
                        type: integer
                    type: object
                    x-kubernetes-validations:
                    - message: 'the operator makes keys for HS256, HS384 and HS512
                        alone: name a Secret with a key for this method'
                      rule: has(self.secretName) || self.signMethod.startsWith('HS')
                  rootSecretName:
                    description: Secret with root's password under `password`; the
                      operator creates one if absent.
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
              autoCompaction:
                description: |-
                  How much history the members retain automatically. If absent, they remove none, as
                  kube-apiserver requires.
                properties:
                  mode:
                    description: Unit of `retention`.
                    enum:
                    - Periodic
                    - Revision
                    type: string
                  retention:
                    description: 'How much history is retained: a duration such as
                      `1h30m`, or a number of revisions.'
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: not a number or a duration such as 1h30m; the largest
                        unit is h, so a day is 24h
                      rule: self.matches('^[+]?[0-9]{1,18}$') || self.matches('^[-+]?(([0-9]+([.][0-9]*)?|[.][0-9]+)(ns|us|µs|ms|s|m|h))+$')
                        && duration(self) <= duration('2562047h')
                required:
                - mode
                - retention
                type: object
              bootstrap:
                description: |-
                  Initial data of a new cluster; none if absent. It can be corrected until the data is
                  complete, and removed as soon as `status.clusterId` exists.
                properties:
                  migrate:
                    description: |-
                      An etcd or MetaStore cluster to migrate from, which remains in use. The first member's
                      volume receives its data and all changes until the annotation
                      `metastore.io/finish-migration: "true"` declares that its clients are stopped. Then the new
                      cluster starts.
                    properties:
                      endpoints:
                        description: Client URLs of its members, such as `https://etcd-0.etcd:2379`.
                        items:
                          maxLength: 512
                          minLength: 1
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                      tlsSecretName:
                        description: |-
                          Secret with the trusted CA certificates in `ca.crt`, and with `tls.crt` and `tls.key` if
                          clients need a certificate.
                        maxLength: 253
                        minLength: 1
                        type: string
                      userSecretName:
                        description: |-
                          Secret with `username` and `password` of a user with the role root, if authentication is
                          enabled.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - endpoints
                    type: object
                  restore:
                    description: |-
                      The backup to restore. The first member restores it, and the others receive the data from
                      that member.
                    properties:
                      azure:
                        description: A file in a container of Azure Blob Storage.
                          `path` names the file.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            type: string
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `accountKey`, an access key of
                              the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global
                              Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      backupName:
                        description: Name of a MetaStoreBackup.
                        maxLength: 253
                        minLength: 1
                        type: string
                      claim:
                        description: A file in a PersistentVolumeClaim. `path` names
                          the file.
                        properties:
                          name:
                            description: Name of the claim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                                part == ''..'')'
                        required:
                        - name
                        type: object
                      gcs:
                        description: A file in a bucket of Google Cloud Storage. `path`
                          names the file.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `serviceAccountKey`, the JSON
                              file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      newest:
                        description: |-
                          Restores the newest backup of a cluster, even if all objects of Kubernetes are lost. `path`
                          then names the directory in which its backups were written.
                        properties:
                          before:
                            description: Ignores backups that were taken after this
                              time, or after `until.time`.
                            format: date-time
                            type: string
                          clusterName:
                            description: Name of the cluster that was backed up.
                            maxLength: 40
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the cluster that was backed
                              up; that of this object if absent.
                            maxLength: 63
                            minLength: 1
                            type: string
                        required:
                        - clusterName
                        type: object
                      revisionBump:
                        default: 1000000000
                        description: |-
                          Number that is added to the revision, so that clients with a cache notice the restore. It is
                          added to the backup's revision, or to the cluster's newest one if that is known and higher.
                          0 for none.
                        format: int64
                        minimum: 0
                        type: integer
                      s3:
                        description: 'A file in a bucket: a backup of MetaStore or
                          a snapshot of etcd. `path` names the file.'
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                          caSecretName:
                            description: 'Secret with `ca.crt`: CA certificates that
                              are trusted in addition to the public ones.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          credentialsSecretName:
                            description: |-
                              Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                              them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                              `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the service, unless it is that of
                              Amazon.
                            maxLength: 512
                            minLength: 1
                            type: string
                          kmsKeyId:
                            description: ID or ARN of the key for `aws:kms`; the account's
                              default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret
                              or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default
                              if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          virtualHostedStyle:
                            default: false
                            description: |-
                              Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                              not contain the bucket in either case.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                        - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                            && self.serverSideEncryption == ''aws:kms'')'
                      until:
                        description: |-
                          Also restores the archived changes since the backup, up to this point in time; `{}` for all
                          changes. None if absent.
                        properties:
                          revision:
                            description: Restores the changes up to and including
                              this revision.
                            format: int64
                            minimum: 1
                            type: integer
                          time:
                            description: Restores the changes that were received by
                              this time.
                            format: date-time
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: name a time or a revision
                          rule: '!has(self.time) || !has(self.revision)'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one backup: backupName, s3, gcs, azure or claim'
                      rule: '[has(self.backupName), has(self.s3), has(self.gcs), has(self.azure),
                        has(self.claim)].filter(named, named).size() == 1'
                    - message: 'newest searches a location: name s3, gcs, azure or
                        claim instead of backupName'
                      rule: '!has(self.newest) || !has(self.backupName)'
                    - message: 'newest finds a backup by its time: name until.time
                        instead of until.revision, or the file of a backup'
                      rule: '!has(self.newest) || !has(self.until) || !has(self.until.revision)'
                type: object
                x-kubernetes-validations:
                - message: 'name one thing to begin with: restore or migrate'
                  rule: has(self.restore) != has(self.migrate)
              clientService:
                default:
                  type: ClusterIP
                description: The service for clients.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the service, for load balancers.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  externalTrafficPolicy:
                    description: Which members a node routes external clients to;
                      `Cluster` if absent.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  ipFamilyPolicy:
                    description: Whether the service gets an IPv4 and an IPv6 address;
                      a new service gets one address if absent.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    type: string
                  loadBalancerClass:
                    description: Class of the load balancer, which selects its controller;
                      the default one if absent.
                    maxLength: 317
                    minLength: 1
                    type: string
                  loadBalancerSourceRanges:
                    description: Addresses of clients that the load balancer admits,
                      such as `10.0.0.0/8`; all if empty.
                    items:
                      maxLength: 49
                      pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                      type: string
                    maxItems: 64
                    type: array
                  nodePort:
                    description: Port of the nodes for port 2379; Kubernetes chooses
                      one if absent.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                  passwordNodePort:
                    description: Port of the nodes for `tls.client.passwordPort`;
                      Kubernetes chooses one if absent.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                  trafficDistribution:
                    description: |-
                      Which members Kubernetes prefers for a client. `PreferClose` needs Kubernetes 1.31, the others
                      need 1.34.
                    enum:
                    - PreferClose
                    - PreferSameZone
                    - PreferSameNode
                    type: string
                  type:
                    default: ClusterIP
                    description: Where the service is reachable from.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: loadBalancerClass and loadBalancerSourceRanges need the
                    type LoadBalancer
                  rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass)
                    && (!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size()
                    == 0)
                - message: nodePort, passwordNodePort and externalTrafficPolicy need
                    the type NodePort or LoadBalancer
                  rule: self.type != 'ClusterIP' || !has(self.nodePort) && !has(self.passwordNodePort)
                    && !has(self.externalTrafficPolicy)
                - message: 'Kubernetes cannot change the class of a load balancer:
                    set another type first'
                  rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer'
                    || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass)
                    && (!has(self.loadBalancerClass) || self.loadBalancerClass ==
                    oldSelf.loadBalancerClass)
              clusterDomain:
                default: cluster.local
                description: DNS domain of the Kubernetes cluster. It cannot be changed
                  after the members have started.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: not a domain such as cluster.local
                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
              defragment:
                default: {}
                description: When members are defragmented.
                properties:
                  reclaimablePercent:
                    description: |-
                      Reclaimable share of a member's data files, in percent, that triggers a defragmentation, if
                      it is at least 8 MiB, and at most once a day; never if absent.
                    format: int32
                    maximum: 95
                    minimum: 10
                    type: integer
                  schedule:
                    description: |-
                      Cron schedule in UTC, such as `0 3 * * *` or `@daily`; none if absent. A time that was
                      missed by more than an hour is skipped.
                    maxLength: 64
                    minLength: 1
                    type: string
                type: object
              deletionProtection:
                description: |-
                  While true, Kubernetes refuses to delete the cluster and its namespace. The condition
                  `DeletionProtected` confirms it.
                type: boolean
              engine:
                default: RocksDB
                description: Where members store their state. It cannot be changed
                  later.
                enum:
                - RocksDB
                - Memory
                type: string
                x-kubernetes-validations:
                - message: the engine cannot be changed
                  rule: self == oldSelf
              extraArgs:
                additionalProperties:
                  type: string
                description: 'Additional flags of the members, by name without dashes:
                  `max-request-bytes: "10485760"`.'
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: name, version, addresses, folders, membership, quotas,
                    certificates and engine are set by the operator from other fields
                  rule: self.all(flag, !['name', 'version', 'data-dir', 'wal-dir',
                    'config-file', 'listen-', 'advertise-', 'initial-', 'discovery',
                    'force-new-cluster', 'strict-reconfig-check', 'max-learners',
                    'storage-engine', 'quota-', 'group-', 'prefix-quota-', 'auto-compaction-',
                    'cert-file', 'key-file', 'trusted-ca-file', 'client-', 'peer-',
                    'auto-tls', 'auto-repair', 'unsafe-', '-'].exists(own, flag.startsWith(own)))
              extraMetadata:
                description: Additional labels and annotations of the cluster's objects.
                  A change restarts no member.
                properties:
                  claims:
                    description: Those of the members' PersistentVolumeClaims.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: annotations under metastore.io/ are the operator's
                          rule: self.all(name, !name.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: a value of a label has letters and digits, and
                            only between them also '-', '_' and '.'
                          rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                        - message: labels under metastore.io/, and name, instance,
                            version and managed-by under app.kubernetes.io/, are the
                            operator's
                          rule: self.all(label, !label.startsWith('metastore.io/')
                            && !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                            'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                    type: object
                  secrets:
                    description: Those of the Secrets that the operator creates.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: annotations under metastore.io/ are the operator's
                          rule: self.all(name, !name.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: a value of a label has letters and digits, and
                            only between them also '-', '_' and '.'
                          rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                        - message: labels under metastore.io/, and name, instance,
                            version and managed-by under app.kubernetes.io/, are the
                            operator's
                          rule: self.all(label, !label.startsWith('metastore.io/')
                            && !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                            'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                    type: object
                  services:
                    description: Those of both Services.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: annotations under metastore.io/ are the operator's
                          rule: self.all(name, !name.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: a value of a label has letters and digits, and
                            only between them also '-', '_' and '.'
                          rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                        - message: labels under metastore.io/, and name, instance,
                            version and managed-by under app.kubernetes.io/, are the
                            operator's
                          rule: self.all(label, !label.startsWith('metastore.io/')
                            && !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                            'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                    type: object
                type: object
              haltedMember:
                description: |-
                  Ordinal of a member that must not run, so that you can inspect its volume from its pod. It
                  is stopped once the others have a quorum without it, and restarted if they lose it.
                format: int32
                maximum: 8
                minimum: 0
                type: integer
              hibernated:
                default: false
                description: While true, no member runs. The volumes remain, and the
                  members return with their data.
                type: boolean
              image:
                description: |-
                  Image of the members. Add a tag only if it differs from the version. The operator's default
                  image if empty.
                maxLength: 512
                minLength: 1
                type: string
              monitoring:
                default:
                  enabled: false
                description: Objects for Prometheus, if its operator is installed.
                properties:
                  enabled:
                    default: false
                    description: Whether a PodMonitor, alerts and a dashboard are
                      created.
                    type: boolean
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Labels by which Prometheus selects these objects.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: a value of a label has letters and digits, and only
                        between them also '-', '_' and '.'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                type: object
              networkPolicy:
                default:
                  enabled: false
                description: Which other pods can connect.
                properties:
                  clients:
                    description: |-
                      Clients that can then reach the client port, in the format of `from` in a NetworkPolicy; all
                      if empty.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic
                        to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock.
                            If this field is set then neither of the other fields
                            can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should
                                not be included within an IPBlock Valid examples are
                                "192.168.1.0/24" or "2001:db8::/64" Except values
                                will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector
                                  that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship
                                      to a set of values. Valid operators are In,
                                      NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                      If the operator is In or NotIn, the values array
                                      must be non-empty. If the operator is Exists
                                      or DoesNotExist, the values array must be empty.
                                      This array is replaced during a strategic merge
                                      patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                                A single {key,value} in the matchLabels map is equivalent
                                to an element of matchExpressions, whose key field
                                is "key", the operator is "In", and the values array
                                contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector
                                  that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship
                                      to a set of values. Valid operators are In,
                                      NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                      If the operator is In or NotIn, the values array
                                      must be non-empty. If the operator is Exists
                                      or DoesNotExist, the values array must be empty.
                                      This array is replaced during a strategic merge
                                      patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                                A single {key,value} in the matchLabels map is equivalent
                                to an element of matchExpressions, whose key field
                                is "key", the operator is "In", and the values array
                                contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: name pods by podSelector and namespaceSelector, or
                        addresses by ipBlock
                      rule: self.all(peer, has(peer.ipBlock) != (has(peer.podSelector)
                        || has(peer.namespaceSelector)))
                  enabled:
                    default: false
                    description: Whether a NetworkPolicy restricts the peer port to
                      members.
                    type: boolean
                type: object
              paused:
                default: false
                description: |-
                  While true, the operator makes no changes except to renew expiring certificates. It still
                  updates the status.
                type: boolean
              pod:
                default:
                  terminationGracePeriodSeconds: 30
                description: Additional settings of the members' pods.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Additional annotations, also of the pods of Jobs
                      for backups.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: annotations under metastore.io/ are the operator's
                      rule: self.all(name, !name.startsWith('metastore.io/'))
                  env:
                    description: |-
                      Environment variables of the members. Flags are set in `extraArgs`, not by variables such as
                      `ETCD_LOG_LEVEL`.
                    items:
                      description: EnvVar represents an environment variable present
                        in a Container.
                      properties:
                        name:
                          description: Name of the environment variable. May consist
                            of any printable ASCII characters except '='.
                          type: string
                        value:
                          description: 'Variable references $(VAR_NAME) are expanded
                            using the previously defined environment variables in
                            the container and any service environment variables. If
                            a variable cannot be resolved, the reference in the input
                            string will be unchanged. Double $$ are reduced to a single
                            $, which allows for escaping the $(VAR_NAME) syntax: i.e.
                            "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)".
                            Escaped references will never be expanded, regardless
                            of whether the variable exists or not. Defaults to "".'
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                            Cannot be used if value is not empty.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its
                                    key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: 'Selects a field of the pod: supports metadata.name,
                                metadata.namespace, `metadata.labels[''<KEY>'']`,
                                `metadata.annotations[''<KEY>'']`, spec.nodeName,
                                spec.serviceAccountName, status.hostIP, status.podIP,
                                status.podIPs.'
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath
                                    is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the
                                    specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                                Requires the EnvFiles feature gate to be enabled.
                              properties:
                                key:
                                  description: The key within the env file. An invalid
                                    key will prevent the pod from starting. The keys
                                    defined within a source may consist of any printable
                                    ASCII characters except '='. During Alpha stage
                                    of the EnvFiles feature gate, the key size is
                                    limited to 128 characters.
                                  type: string
                                optional:
                                  description: |-
                                    Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                    If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                  type: boolean
                                path:
                                  description: The path within the volume from which
                                    to select the file. Must be relative and may not
                                    contain the '..' path or start with '..'.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing
                                    the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: 'Selects a resource of the container: only
                                resources limits and requests (limits.cpu, limits.memory,
                                limits.ephemeral-storage, requests.cpu, requests.memory
                                and requests.ephemeral-storage) are currently supported.'
                              properties:
                                containerName:
                                  description: 'Container name: required for volumes,
                                    optional for env vars'
                                  type: string
                                divisor:
                                  description: Specifies the output format of the
                                    exposed resources, defaults to "1"
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: 'Required: resource to select'
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's
                                namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.  Must
                                    be a valid secret key.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key
                                    must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: set flags in extraArgs; POD_NAME is the operator's
                      rule: self.all(one, !one.name.startsWith('ETCD_') && one.name
                        != 'POD_NAME')
                  imagePullSecrets:
                    description: Secrets for pulling images.
                    items:
                      description: LocalObjectReference contains enough information
                        to let you locate the referenced object inside the same namespace.
                      properties:
                        name:
                          description: 'Name of the referent. This field is effectively
                            required, but due to backwards compatibility is allowed
                            to be empty. Instances of this type with an empty value
                            here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Additional labels, also of the pods of Jobs for backups.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: a value of a label has letters and digits, and only
                        between them also '-', '_' and '.'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                    - message: labels under metastore.io/, and name, instance, version
                        and managed-by under app.kubernetes.io/, are the operator's
                      rule: self.all(label, !label.startsWith('metastore.io/') &&
                        !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                        'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                  template:
                    description: |-
                      Strategic merge patch of the members' pod template, with `metadata` and `spec`. The member's
                      container is `metastore`. Its command, its data volume and the pod's address cannot be
                      changed.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  terminationGracePeriodSeconds:
                    default: 30
                    description: Time in seconds for a member to exit before it is
                      killed.
                    format: int64
                    maximum: 3600
                    minimum: 10
                    type: integer
                type: object
              quotaBackendBytes:
                description: |-
                  Size of the data in bytes above which a member rejects writes until enough space is free; 2
                  GiB if absent.
                format: int64
                minimum: 16777216
                type: integer
              quotas:
                description: |-
                  Limits for parts of the data, and the recovery of a full store. A change restarts the
                  members.
                properties:
                  groupDepth:
                    description: Number of path segments by which keys outside of
                      `/registry/` are grouped; 1 if absent.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                  groupMode:
                    description: Whether a group above its share only causes a warning,
                      or cannot grow; `Warn` if absent.
                    enum:
                    - Warn
                    - Enforce
                    type: string
                  groupPercent:
                    description: |-
                      Share of `quotaBackendBytes` for any one group of keys, such as a Kubernetes resource, in
                      percent; 0 for no limit, 50 if absent.
                    format: int32
                    maximum: 100
                    minimum: 0
                    type: integer
                  prefixes:
                    description: |-
                      Limits for the keys with a prefix. A prefix at its limit cannot grow; all other writes
                      continue.
                    items:
                      description: Limits for the keys with a prefix.
                      properties:
                        bytes:
                          description: Maximum size of the keys and their values,
                            such as `512Mi`; no limit if absent.
                          maxLength: 24
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: not a size such as 512Mi
                            rule: self.matches('^([0-9]{1,18}|[0-9]{1,6}([.][0-9]{1,6})?([KMGT]i|[kMGT]))$')
                              && self.matches('[1-9]')
                        keys:
                          description: Maximum number of keys; no limit if absent.
                          format: int64
                          minimum: 1
                          type: integer
                        prefix:
                          description: The prefix, such as `/registry/events/`.
                          maxLength: 128
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: a prefix cannot contain commas or control characters,
                              or start or end with a space
                            rule: '!self.matches(''[,\\p{Cc}]|^\\p{Z}|\\p{Z}$'')'
                          - message: members would read this prefix as a list of limits;
                              give each prefix an item of its own
                            rule: '!self.matches(''=[0-9][0-9A-Za-z._]*[;\\p{Z}]'')'
                      required:
                      - prefix
                      type: object
                      x-kubernetes-validations:
                      - message: set bytes, keys or both
                        rule: has(self.bytes) || has(self.keys)
                    maxItems: 200
                    type: array
                    x-kubernetes-list-map-keys:
                    - prefix
                    x-kubernetes-list-type: map
                  recovery:
                    description: |-
                      Which stores compact their oldest history at the quota instead of raising NOSPACE; `Kubernetes`
                      if absent.
                    enum:
                    - Kubernetes
                    - Always
                    - Never
                    type: string
                type: object
              replicas:
                default: 3
                description: |-
                  Number of voting members. Use an odd number: four members tolerate no more failures than
                  three.
                format: int32
                maximum: 9
                minimum: 1
                type: integer
              resources:
                description: |-
                  CPU and memory of each member. Jobs have the same limits (at least 512Mi of memory); if the
                  namespace requires it, exactly these resources.
                properties:
                  claims:
                    description: |-
                      Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                      This field depends on the DynamicResourceAllocation feature gate.

                      This field is immutable. It can only be set for containers.
                    items:
                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                      properties:
                        name:
                          description: Name must match the name of one entry in pod.spec.resourceClaims
                            of the Pod where this field is used. It makes that resource
                            available inside a container.
                          type: string
                        request:
                          description: Request is the name chosen for a request in
                            the referenced claim. If empty, everything from the claim
                            is made available, otherwise only the result of this request.
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  limits:
                    additionalProperties:
                      description: "Quantity is a fixed-point representation of a
                        number. It provides convenient marshaling/unmarshaling in
                        JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe
                        serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note
                        that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>
                        \          ::= 0 | 1 | ... | 9 <digits>          ::= <digit>
                        | <digit><digits> <number>          ::= <digits> | <digits>.<digits>
                        | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\"
                        <signedNumber>    ::= <number> | <sign><number> <suffix>          ::=
                        <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::=
                        Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of
                        units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>
                        \      ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that
                        1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent>
                        ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo
                        matter which of the three exponent forms is used, no quantity
                        may represent a number greater than 2^63-1 in magnitude, nor
                        may it have more than 3 decimal places. Numbers larger or
                        more precise will be capped or rounded up. (E.g.: 0.1m will
                        rounded up to 1m.) This may be extended in the future if we
                        require larger or smaller quantities.\n\nWhen a Quantity is
                        parsed from a string, it will remember the type of suffix
                        it had, and will use the same type again when it is serialized.\n\nBefore
                        serializing, Quantity will be put in \"canonical form\". This
                        means that Exponent/suffix will be adjusted up or down (with
                        a corresponding increase or decrease in Mantissa) such that:\n\n-
                        No precision is lost - No fractional digits will be emitted
                        - The exponent (or suffix) is as large as possible.\n\nThe
                        sign will be omitted unless the number is negative.\n\nExamples:\n\n-
                        1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized
                        as \"1536Mi\"\n\nNote that the quantity will NEVER be internally
                        represented by a floating point number. That is the whole
                        point of this exercise.\n\nNon-canonical values will still
                        parse as long as they are well formed, but will be re-emitted
                        in their canonical form. (So always use canonical form, or
                        don't diff.)\n\nThis format is intended to make it difficult
                        to use these numbers without writing some sort of special
                        handling code in the hopes that that will cause implementors
                        to also use a fixed point implementation."
                      x-kubernetes-int-or-string: true
                    description: 'Limits describes the maximum amount of compute resources
                      allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                    type: object
                  requests:
                    additionalProperties:
                      description: "Quantity is a fixed-point representation of a
                        number. It provides convenient marshaling/unmarshaling in
                        JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe
                        serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note
                        that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>
                        \          ::= 0 | 1 | ... | 9 <digits>          ::= <digit>
                        | <digit><digits> <number>          ::= <digits> | <digits>.<digits>
                        | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\"
                        <signedNumber>    ::= <number> | <sign><number> <suffix>          ::=
                        <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::=
                        Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of
                        units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>
                        \      ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that
                        1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent>
                        ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo
                        matter which of the three exponent forms is used, no quantity
                        may represent a number greater than 2^63-1 in magnitude, nor
                        may it have more than 3 decimal places. Numbers larger or
                        more precise will be capped or rounded up. (E.g.: 0.1m will
                        rounded up to 1m.) This may be extended in the future if we
                        require larger or smaller quantities.\n\nWhen a Quantity is
                        parsed from a string, it will remember the type of suffix
                        it had, and will use the same type again when it is serialized.\n\nBefore
                        serializing, Quantity will be put in \"canonical form\". This
                        means that Exponent/suffix will be adjusted up or down (with
                        a corresponding increase or decrease in Mantissa) such that:\n\n-
                        No precision is lost - No fractional digits will be emitted
                        - The exponent (or suffix) is as large as possible.\n\nThe
                        sign will be omitted unless the number is negative.\n\nExamples:\n\n-
                        1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized
                        as \"1536Mi\"\n\nNote that the quantity will NEVER be internally
                        represented by a floating point number. That is the whole
                        point of this exercise.\n\nNon-canonical values will still
                        parse as long as they are well formed, but will be re-emitted
                        in their canonical form. (So always use canonical form, or
                        don't diff.)\n\nThis format is intended to make it difficult
                        to use these numbers without writing some sort of special
                        handling code in the hopes that that will cause implementors
                        to also use a fixed point implementation."
                      x-kubernetes-int-or-string: true
                    description: 'Requests describes the minimum amount of compute
                      resources required. If Requests is omitted for a container,
                      it defaults to Limits if that is explicitly specified, otherwise
                      to an implementation-defined value. Requests cannot exceed Limits.
                      More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                    type: object
                type: object
              rollout:
                default:
                  progressDeadlineSeconds: 600
                  supervised: false
                description: How changes are rolled out to the members.
                properties:
                  progressDeadlineSeconds:
                    default: 600
                    description: |-
                      Time in seconds within which an updated member must become ready; otherwise the change is
                      reverted. Members that took long to start before have more time.
                    format: int64
                    minimum: 10
                    type: integer
                  supervised:
                    default: false
                    description: |-
                      Whether the last member, which is the leader, is updated only after you approve the rollout
                      with the annotation `metastore.io/approve-rollout`. The condition Progressing contains the
                      required value.
                    type: boolean
                type: object
              scheduling:
                default:
                  forbidInterruption: false
                  nodes: Preferred
                  zones: Preferred
                description: Where members run.
                properties:
                  forbidInterruption:
                    default: false
                    description: |-
                      Whether pods of clusters with one or two members must not be evicted. Such a cluster is
                      interrupted by each eviction; with the default, nodes can still be drained and changes
                      rolled out.
                    type: boolean
                  leaderZones:
                    description: |-
                      Preferred zones of the leader, the best first. This requires `watchNodes` in the operator's
                      chart, or Kubernetes 1.35, whose pods have their zone as a label.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  nodeAffinity:
                    description: Required or preferred nodes.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler will prefer to schedule pods to
                          nodes that satisfy the affinity expressions specified by
                          this field, but it may choose a node that violates one or
                          more of the expressions. The node that is most preferred
                          is the one with the greatest sum of weights, i.e. for each
                          node that meets all of the scheduling requirements (resource
                          request, requiredDuringScheduling affinity expressions,
                          etc.), compute a sum by iterating through the elements of
                          this field and adding "weight" to the sum if the node matches
                          the corresponding matchExpressions; the node(s) with the
                          highest sum are the most preferred.
                        items:
                          description: An empty preferred scheduling term matches
                            all objects with implicit weight 0 (i.e. it's a no-op).
                            A null preferred scheduling term matches no objects (i.e.
                            is also a no-op).
                          properties:
                            preference:
                              description: A node selector term, associated with the
                                corresponding weight.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements
                                    by node's labels.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements
                                    by node's fields.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            weight:
                              description: Weight associated with matching the corresponding
                                nodeSelectorTerm, in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - preference
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: If the affinity requirements specified by this
                          field are not met at scheduling time, the pod will not be
                          scheduled onto the node. If the affinity requirements specified
                          by this field cease to be met at some point during pod execution
                          (e.g. due to an update), the system may or may not try to
                          eventually evict the pod from its node.
                        properties:
                          nodeSelectorTerms:
                            description: Required. A list of node selector terms.
                              The terms are ORed.
                            items:
                              description: A null or empty node selector term matches
                                no objects. The requirements of them are ANDed. The
                                TopologySelectorTerm type implements a subset of the
                                NodeSelectorTerm.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements
                                    by node's labels.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements
                                    by node's fields.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            type: array
                        required:
                        - nodeSelectorTerms
                        type: object
                    type: object
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Labels that a node must have.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: a value of a label has letters and digits, and only
                        between them also '-', '_' and '.'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                  nodes:
                    default: Preferred
                    description: Whether two members can share a node.
                    enum:
                    - Preferred
                    - Required
                    type: string
                  priorityClassName:
                    description: Priority class of the members.
                    maxLength: 253
                    minLength: 1
                    type: string
                  tolerations:
                    description: Taints that members tolerate.
                    items:
                      description: The pod this Toleration is attached to tolerates
                        any taint that matches the triple <key,value,effect> using
                        the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                            Empty means match all taint effects. When specified, allowed
                            values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies
                            to. Empty means match all taint keys. If the key is empty,
                            operator must be Exists; this combination means to match
                            all values and all keys.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to
                            the value. Valid operators are Exists and Equal. Defaults
                            to Equal. Exists is equivalent to wildcard for value,
                            so that a pod can tolerate all taints of a particular
                            category.
                          type: string
                        tolerationSeconds:
                          description: TolerationSeconds represents the period of
                            time the toleration (which must be of effect NoExecute,
                            otherwise this field is ignored) tolerates the taint.
                            By default, it is not set, which means tolerate the taint
                            forever (do not evict). Zero and negative values will
                            be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches
                            to. If the operator is Exists, the value should be empty,
                            otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  zones:
                    default: Preferred
                    description: |-
                      Whether members can share a zone. `Required` distributes them evenly over at least two
                      zones.
                    enum:
                    - Preferred
                    - Required
                    type: string
                type: object
              storage:
                default:
                  retention: Retain
                  size: 8Gi
                description: The volume of each member.
                properties:
                  className:
                    description: |-
                      Storage class of the volumes; the default class if absent. If it changes, the members move
                      to volumes of the new class one by one, and receive their data from the others.
                    maxLength: 253
                    minLength: 1
                    type: string
                  replaceAfterSeconds:
                    description: |-
                      Seconds after which a member that cannot run on its node gives up its volume, and is rebuilt
                      on another node. Choose more than a reboot takes. If absent, that happens only when the node
                      is deleted. Both need `watchNodes` in the operator's chart.
                    format: int32
                    minimum: 10
                    type: integer
                  retention:
                    default: Retain
                    description: |-
                      What happens to the volumes when the cluster is deleted. A later cluster of the same name
                      reuses retained volumes.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    default: 8Gi
                    description: |-
                      Size of a volume, such as `8Gi`. Volumes grow if their storage class supports it. For a
                      smaller size the members move to new volumes one by one.
                    maxLength: 24
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: not a size such as 8Gi
                      rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                type: object
              tls:
                default:
                  client:
                    plaintext: false
                  enabled: true
                description: TLS, and which clients may connect.
                properties:
                  certManager:
                    description: |-
                      Issuers of cert-manager. The operator issues the certificates if this and `secrets` are
                      absent. If the source of the certificates changes, members and clients move to the new one
                      in phases, and you approve the last ones.
                    properties:
                      clientIssuer:
                        description: Issuer of the certificates for the client port.
                        properties:
                          group:
                            default: cert-manager.io
                            description: API group of the issuer; that of an external
                              issuer, such as `awspca.cert-manager.io`.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: not a domain such as cluster.local
                              rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                          kind:
                            default: Issuer
                            description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                              or a kind of another group.'
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      peerIssuer:
                        description: Issuer of the certificates that members use among
                          each other.
                        properties:
                          group:
                            default: cert-manager.io
                            description: API group of the issuer; that of an external
                              issuer, such as `awspca.cert-manager.io`.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: not a domain such as cluster.local
                              rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                          kind:
                            default: Issuer
                            description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                              or a kind of another group.'
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - clientIssuer
                    - peerIssuer
                    type: object
                  client:
                    default:
                      plaintext: false
                    description: The client port.
                    properties:
                      passwordPort:
                        description: |-
                          Whether port 2377 accepts TLS clients without a certificate, which authenticate with a
                          password. It needs `auth.enabled`.
                        type: boolean
                      plaintext:
                        default: false
                        description: |-
                          Whether clients without TLS are also accepted, until all have certificates: on port 2379
                          together with the others, and on port 2378.
                        type: boolean
                    type: object
                  enabled:
                    default: true
                    description: |-
                      Whether members use TLS for clients and for each other, and require certificates. It can be
                      enabled later, together with `client.plaintext`, but not disabled again.
                    type: boolean
                  extraSans:
                    description: |-
                      Additional names and IP addresses at which clients reach the members, such as
                      `orders.example.com` or `*.example.com`.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: a certificate has names such as orders.example.com
                        or *.example.com, and IP addresses, all without a port
                      rule: self.all(name, name.matches('^([*][.])?[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                        || name.matches('^([0-9a-fA-F]{1,4}:){7}[0-9a-fA-F]{1,4}$')
                        || name.matches('^([0-9a-fA-F]{1,4}(:[0-9a-fA-F]{1,4})*)?::([0-9a-fA-F]{1,4}(:[0-9a-fA-F]{1,4})*)?$')
                        && !name.matches('([0-9a-fA-F]{1,4}:+){7}[0-9a-fA-F]{1,4}'))
                  secrets:
                    description: Secrets with certificates that you provide and renew.
                    properties:
                      operator:
                        description: The operator's client certificate.
                        maxLength: 253
                        minLength: 1
                        type: string
                      peer:
                        description: The members' certificate for each other.
                        maxLength: 253
                        minLength: 1
                        type: string
                      server:
                        description: The members' certificate for clients.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - operator
                    - peer
                    - server
                    type: object
                type: object
                x-kubernetes-validations:
                - message: certificates come from cert-manager or from secrets of
                    your own, not from both
                  rule: '!(has(self.certManager) && has(self.secrets))'
                - message: turn TLS on together with client.plaintext, or clients
                    are cut off; take that back when all have certificates
                  rule: oldSelf.enabled || !self.enabled || self.client.plaintext
              version:
                description: Version of MetaStore, such as `1.4.2`. Change it by one
                  minor version at a time.
                maxLength: 32
                pattern: ^[0-9]+\.[0-9]+\.[0-9]+$
                type: string
            required:
            - version
            type: object
            x-kubernetes-validations:
            - message: 'bootstrap belongs to the beginning of a cluster: neither add
                nor remove it; restore a backup into a new one'
              rule: has(oldSelf.bootstrap) || !has(self.bootstrap)
            - message: 'auth needs tls: passwords would pass in the clear'
              rule: '!self.auth.enabled || self.tls.enabled'
            - message: 'tls.client.passwordPort needs auth.enabled: any client could
                read and change all data'
              rule: self.auth.enabled || !has(self.tls.client.passwordPort) || !self.tls.client.passwordPort
            - message: 'auth.jwt says which tokens members give: take auth-token out
                of extraArgs'
              rule: '!has(self.auth.jwt) || !has(self.extraArgs) || !(''auth-token''
                in self.extraArgs)'
          status:
            default:
              observedGeneration: -1
            description: |-
              The state of the cluster when the operator last reconciled it. Values that change continuously
              may be 30 seconds old.
            properties:
              certificateIssuer:
                description: |-
                  Source of the members' certificates, and the change to another one; absent until the members
                  use TLS.
                properties:
                  cancelled:
                    description: Number of the last source to which a change was cancelled.
                    format: int32
                    type: integer
                  other:
                    description: |-
                      The other source during a change: the next one, or the former one as soon as the members
                      present the new certificates.
                    properties:
                      certManager:
                        description: Issuers of cert-manager.
                        properties:
                          clientIssuer:
                            description: Issuer of the certificates for the client
                              port.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          peerIssuer:
                            description: Issuer of the certificates that members use
                              among each other.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                        required:
                        - clientIssuer
                        - peerIssuer
                        type: object
                      number:
                        default: 0
                        description: |-
                          Number of sources before this one. Unless it is 0, the names of the Secrets with these
                          certificates end with it.
                        format: int32
                        type: integer
                      secrets:
                        description: Secrets with certificates that you provide and
                          renew.
                        properties:
                          operator:
                            description: The operator's client certificate.
                            maxLength: 253
                            minLength: 1
                            type: string
                          peer:
                            description: The members' certificate for each other.
                            maxLength: 253
                            minLength: 1
                            type: string
                          server:
                            description: The members' certificate for clients.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - operator
                        - peer
                        - server
                        type: object
                    type: object
                  phase:
                    description: A phase of the change to another source of certificates.
                    enum:
                    - TrustBoth
                    - ReplaceClientCertificates
                    - ReplaceMemberCertificates
                    - TrustNewOnly
                    - RestoreClientCertificates
                    type: string
                  present:
                    default:
                      number: 0
                    description: Source of the certificates that the members present.
                    properties:
                      certManager:
                        description: Issuers of cert-manager.
                        properties:
                          clientIssuer:
                            description: Issuer of the certificates for the client
                              port.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          peerIssuer:
                            description: Issuer of the certificates that members use
                              among each other.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                        required:
                        - clientIssuer
                        - peerIssuer
                        type: object
                      number:
                        default: 0
                        description: |-
                          Number of sources before this one. Unless it is 0, the names of the Secrets with these
                          certificates end with it.
                        format: int32
                        type: integer
                      secrets:
                        description: Secrets with certificates that you provide and
                          renew.
                        properties:
                          operator:
                            description: The operator's client certificate.
                            maxLength: 253
                            minLength: 1
                            type: string
                          peer:
                            description: The members' certificate for each other.
                            maxLength: 253
                            minLength: 1
                            type: string
                          server:
                            description: The members' certificate for clients.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - operator
                        - peer
                        - server
                        type: object
                    type: object
                type: object
              certificates:
                description: The certificates of the members and the operator, in
                  the order of their expiry.
                items:
                  description: The expiry of a certificate.
                  properties:
                    file:
                      description: '`tls.crt`, or `ca.crt` for the certificate of
                        its CA.'
                      type: string
                    notAfter:
                      description: Time when it expires.
                      format: date-time
                      type: string
                    secret:
                      description: The Secret that contains it.
                      type: string
                  required:
                  - file
                  - notAfter
                  - secret
                  type: object
                type: array
              clusterId:
                description: |-
                  Cluster ID, 16 hexadecimal digits; absent until the cluster is bootstrapped, and never
                  removed afterwards.
                type: string
              compaction:
                description: 'The operator''s last compaction: its revision and time.'
                properties:
                  revision:
                    description: The revision.
                    format: int64
                    type: integer
                  time:
                    description: Time when it was the newest one, or when the cluster
                      was compacted to it.
                    format: date-time
                    type: string
                required:
                - revision
                - time
                type: object
              conditions:
                description: Conditions.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: Client URLs, separated by commas.
                type: string
              incarnation:
                description: |-
                  Identifies the data that the cluster uses: the start, as Unix time in seconds, of the
                  MetaStoreTask that last replaced it with a backup; absent if there was none. It is recorded
                  before any member uses the data.
                format: int64
                type: integer
              keptClaims:
                description: UIDs of claims with data from before a recovery. The
                  operator never deletes them.
                items:
                  type: string
                type: array
              leader:
                description: Name of the leader.
                type: string
              letGo:
                description: |-
                  UID of the StatefulSet that was deleted without its pods in order to recreate it, which
                  happens even if the cluster is paused.
                type: string
              members:
                description: Members, by ordinal.
                items:
                  description: A member.
                  properties:
                    dbSizeBytes:
                      description: Size of its data in bytes.
                      format: int64
                      type: integer
                    id:
                      description: ID of the member, 16 hexadecimal digits.
                      type: string
                    lag:
                      description: Number of log entries that it lags behind the leader.
                      format: int64
                      type: integer
                    lastDefragmentTime:
                      description: Time of its last defragmentation.
                      format: date-time
                      type: string
                    learner:
                      description: Whether it was a learner when a quorum last responded.
                      type: boolean
                    name:
                      description: Name of the member, which is also that of its pod.
                      type: string
                    node:
                      description: Node of its pod, or else of its local volume.
                      type: string
                    ordinal:
                      description: Ordinal of the member's pod.
                      format: int32
                      type: integer
                    role:
                      description: Role of a member in its cluster.
                      enum:
                      - Leader
                      - Follower
                      - Learner
                      type: string
                    version:
                      description: Version that it runs.
                      type: string
                    zone:
                      description: Zone of that node.
                      type: string
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              migration:
                description: |-
                  Progress of the migration from another cluster (`bootstrap.migrate`); absent at all other
                  times.
                properties:
                  lastWriteTime:
                    description: |-
                      Time when a newer revision was last found. It advances as long as the source receives
                      writes.
                    format: date-time
                    type: string
                  revision:
                    description: The newest replicated revision; absent until the
                      initial copy is complete.
                    format: int64
                    type: integer
                type: object
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              operation:
                description: |-
                  The operation in progress, from its first step to its last; absent if nothing is left to do
                  or a user must act.
                properties:
                  kind:
                    description: The purpose, such as `ScalingOut`.
                    type: string
                  member:
                    description: The member that this step changes.
                    type: string
                  startedAt:
                    description: Start time of the operation.
                    format: date-time
                    type: string
                  step:
                    description: The last step, such as `AddLearner`. It may not have
                      taken effect yet.
                    type: string
                required:
                - kind
                - startedAt
                - step
                type: object
              ready:
                description: Ready and requested members, such as `3/3`.
                type: string
              readyReplicas:
                default: 0
                description: Number of members that vote and serve.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Number of pods.
                format: int32
                type: integer
              revision:
                description: |-
                  The highest revision that any member has reported, including data that a backup has replaced
                  since: clients may have seen it.
                format: int64
                type: integer
              revisions:
                description: |-
                  Revisions at earlier times, if `autoCompaction` is based on time: the operator's own
                  compactions remove no newer history.
                items:
                  description: A revision and its time.
                  properties:
                    revision:
                      description: The revision.
                      format: int64
                      type: integer
                    time:
                      description: Time when it was the newest one, or when the cluster
                        was compacted to it.
                      format: date-time
                      type: string
                  required:
                  - revision
                  - time
                  type: object
                type: array
              rollout:
                description: Record of rollouts.
                properties:
                  failed:
                    description: The reverted change. It is not tried again until
                      the spec changes.
                    properties:
                      member:
                        description: Name of the member.
                        type: string
                      message:
                        description: Error of the member's pod.
                        type: string
                      template:
                        description: Hash of the template.
                        type: string
                    required:
                    - member
                    - message
                    - template
                    type: object
                  held:
                    description: |-
                      Hash of the template that members keep for now, because only a new operator version requests
                      another one.
                    type: string
                  operator:
                    description: Version of the operator that last reconciled the
                      cluster, and its default image for members.
                    type: string
                  restart:
                    description: |-
                      The last restart that was requested with `kubectl rollout restart` or
                      `kubectl metastore restart`.
                    properties:
                      pods:
                        description: UIDs of the pods that still have to restart.
                        items:
                          type: string
                        type: array
                      request:
                        description: |-
                          Value of the annotation `kubectl.kubernetes.io/restartedAt` in the pod template of the
                          StatefulSet.
                        type: string
                    type: object
                  template:
                    description: |-
                      Hash of the last pod template that all members ran. The ControllerRevision
                      `<cluster>-<hash>` contains the template.
                    type: string
                  usedApprovals:
                    description: |-
                      Values of the annotation `metastore.io/approve-rollout` that have approved a change, at
                      most 32. They approve no other one.
                    items:
                      type: string
                    type: array
                  wanted:
                    description: Hash of the template for the spec when the operator
                      last reconciled the cluster.
                    type: string
                type: object
              selectedBackup:
                description: Location of the backup that the last restore with `newest`
                  has found.
                type: string
              selector:
                description: Selector of the members' pods, for `/scale`.
                type: string
              strandedVolumes:
                description: Volumes of members that cannot run on their nodes, and
                  when the operator deletes them.
                items:
                  description: The volume of a member that cannot run on its node.
                  properties:
                    cause:
                      description: Why the member cannot run there.
                      enum:
                      - NodeDeleted
                      - NodeDown
                      - Excluded
                      - Misplaced
                      - PathMissing
                      type: string
                    claim:
                      description: Name of the volume's claim.
                      type: string
                    claimUid:
                      description: UID of the volume's claim.
                      type: string
                    deletionTime:
                      description: Earliest time at which the volume is deleted; absent
                        while it is kept.
                      format: date-time
                      type: string
                    ordinal:
                      description: Ordinal of the member's pod.
                      format: int32
                      type: integer
                    pausedAt:
                      description: Time since which the delay does not count, for
                        example because there is no quorum.
                      format: date-time
                      type: string
                    since:
                      description: Time from which the delay counts. It moves forward
                        by the time that does not count.
                      format: date-time
                      type: string
                  required:
                  - cause
                  - claim
                  - claimUid
                  - ordinal
                  - since
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - ordinal
                x-kubernetes-list-type: map
              survivor:
                description: |-
                  Ordinal of the member from which the cluster is being recovered. It is recorded before any
                  pod is stopped.
                format: int32
                type: integer
              taskHistory:
                description: |-
                  MetaStoreTasks that have run, at most 512. One that is created again with the same name and
                  spec is not run again.
                items:
                  description: |-
                    One run of a MetaStoreTask. It is recorded even after the task's object has been deleted, so
                    that the same task is not run twice.
                  properties:
                    finishedAt:
                      description: Time when it finished; absent while it runs, and
                        if it was deleted before.
                      format: date-time
                      type: string
                    kind:
                      description: Field of its spec that determines the operation,
                        such as `restore`.
                      type: string
                    name:
                      description: Name of the MetaStoreTask.
                      type: string
                    specHash:
                      description: Hash of this field's content.
                      type: string
                    startedAt:
                      description: Start time; absent if the task was rejected before.
                      format: date-time
                      type: string
                    succeeded:
                      description: Whether it succeeded; absent as `finishedAt`.
                      type: boolean
                    uid:
                      description: UID of the MetaStoreTask that was run. Another
                        one with this name and spec is not.
                      type: string
                  required:
                  - kind
                  - name
                  - specHash
                  - uid
                  type: object
                type: array
              tlsPending:
                description: |-
                  Whether the spec requests TLS and no member uses it yet. Until then `tls` can be corrected,
                  or disabled again.
                type: boolean
              updatedMembers:
                default: 0
                description: Number of members that run what the spec requests.
                format: int32
                type: integer
              version:
                description: Lowest version that a member runs.
                type: string
              volumes:
                description: |-
                  The volume of each member. It is recorded before an empty volume is used, so that no volume
                  is used twice.
                items:
                  description: The volume of a member.
                  properties:
                    founders:
                      description: Number of initial members, if this is one of them;
                        absent if it joined later.
                      format: int32
                      type: integer
                    id:
                      description: ID that the volume generated when it was empty.
                      type: string
                    ordinal:
                      description: Ordinal of the member's pod.
                      format: int32
                      type: integer
                  required:
                  - id
                  - ordinal
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - ordinal
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        title: MetaStoreCluster
        type: object
        x-kubernetes-validations:
        - message: 'the name may have 40 characters, begins with a letter and has
            no dot: members and services are named after it'
          rule: size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.version
          message: one minor version at a time, and no other major version
          rule: has(self.status) && has(self.status.ready) && !has(self.status.clusterId)
            && !has(self.status.volumes) || self.spec.version.split('.')[0] == oldSelf.spec.version.split('.')[0]
            && int(self.spec.version.split('.')[1]) - int(oldSelf.spec.version.split('.')[1])
            <= 1 && int(oldSelf.spec.version.split('.')[1]) - int(self.spec.version.split('.')[1])
            <= 1
        - fieldPath: .spec.clusterDomain
          message: 'the cluster domain cannot be changed: members know each other
            by names in it'
          rule: has(self.status) && has(self.status.ready) && !has(self.status.clusterId)
            && !has(self.status.volumes) || self.spec.clusterDomain == oldSelf.spec.clusterDomain
        - fieldPath: .spec.tls.enabled
          message: 'TLS cannot be turned off again: restore a backup into a new cluster'
          rule: has(self.status) && has(self.status.tlsPending) && self.status.tlsPending
            || self.spec.tls.enabled || !oldSelf.spec.tls.enabled
        - message: the source of certificates can change as soon as the members use
            TLS and status.certificateIssuer has the current one
          rule: has(self.status) && has(self.status.tlsPending) && self.status.tlsPending
            || !oldSelf.spec.tls.enabled || has(self.status) && has(self.status.certificateIssuer)
            || has(self.spec.tls.secrets) == has(oldSelf.spec.tls.secrets) && has(self.spec.tls.certManager)
            == has(oldSelf.spec.tls.certManager) && (!has(self.spec.tls.certManager)
            || self.spec.tls.certManager == oldSelf.spec.tls.certManager)
        - message: bootstrap can be removed as soon as status.clusterId exists
          rule: has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || has(self.status)
            && has(self.status.clusterId)
        - message: bootstrap belongs to the beginning of a cluster; restore a backup
            into a new one
          rule: '!has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || self.spec.bootstrap
            == oldSelf.spec.bootstrap || !has(self.status) || !has(self.status.clusterId)
            && !has(self.status.volumes)'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .status.ready
      name: Ready
      type: string
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .status.conditions[?(@.type=='Available')].status
      name: Available
      type: string
    - jsonPath: .status.conditions[?(@.type=='Progressing')].reason
      name: Status
      type: string
    - jsonPath: .status.leader
      name: Leader
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Progressing')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='FaultTolerant')].status
      name: Fault-Tolerant
      type: string
    - jsonPath: .status.conditions[?(@.type=='BackupHealthy')].status
      name: Backup-Healthy
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: A cluster of MetaStore, a metadata store that speaks etcd's protocol.
        properties:
          spec:
            description: 'A cluster of MetaStore: its members, their storage, and
              how clients reach them.'
            properties:
              auth:
                default:
                  enabled: false
                description: Users and their permissions.
                properties:
                  enabled:
                    default: false
                    description: |-
                      Whether clients must authenticate. MetaStoreUser and MetaStoreRole define all users and
                      roles except root.
                    type: boolean
                  jwt:
                    description: |-
                      JSON web tokens for clients that authenticate with a password: members sign them and do not
                      store them. Simple tokens if absent.
                    properties:
                      secretName:
                        description: |-
                          Secret with the key under `tls.key`: PEM, or any secret text for HS256, HS384 and HS512. For
                          these the operator creates one if absent.
                        maxLength: 253
                        minLength: 1
                        type: string
                      signMethod:
                        default: HS256
                        description: The signing method.
                        enum:
                        - HS256
                        - HS384
                        - HS512
                        - RS256
                        - RS384
                        - RS512
                        - PS256
                        - PS384
                        - PS512
                        - ES256
                        - ES384
                        - EdDSA
                        type: string
                      ttlSeconds:
                        default: 300
                        description: Lifetime of a token in seconds.
                        format: int32
                        minimum: 1
                        type: integer
                    type: object
                    x-kubernetes-validations:
                    - message: 'the operator makes keys for HS256, HS384 and HS512
                        alone: name a Secret with a key for this method'
                      rule: has(self.secretName) || self.signMethod.startsWith('HS')
                  rootSecretName:
                    description: Secret with root's password under `password`; the
                      operator creates one if absent.
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
              autoCompaction:
                description: |-
                  How much history the members retain automatically. If absent, they remove none, as
                  kube-apiserver requires.
                properties:
                  mode:
                    description: Unit of `retention`.
                    enum:
                    - Periodic
                    - Revision
                    type: string
                  retention:
                    description: 'How much history is retained: a duration such as
                      `1h30m`, or a number of revisions.'
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: not a number or a duration such as 1h30m; the largest
                        unit is h, so a day is 24h
                      rule: self.matches('^[+]?[0-9]{1,18}$') || self.matches('^[-+]?(([0-9]+([.][0-9]*)?|[.][0-9]+)(ns|us|µs|ms|s|m|h))+$')
                        && duration(self) <= duration('2562047h')
                required:
                - mode
                - retention
                type: object
              bootstrap:
                description: |-
                  Initial data of a new cluster; none if absent. It can be corrected until the data is
                  complete, and removed as soon as `status.clusterId` exists.
                properties:
                  migrate:
                    description: |-
                      An etcd or MetaStore cluster to migrate from, which remains in use. The first member's
                      volume receives its data and all changes until the annotation
                      `metastore.io/finish-migration: "true"` declares that its clients are stopped. Then the new
                      cluster starts.
                    properties:
                      endpoints:
                        description: Client URLs of its members, such as `https://etcd-0.etcd:2379`.
                        items:
                          maxLength: 512
                          minLength: 1
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                      tlsSecretName:
                        description: |-
                          Secret with the trusted CA certificates in `ca.crt`, and with `tls.crt` and `tls.key` if
                          clients need a certificate.
                        maxLength: 253
                        minLength: 1
                        type: string
                      userSecretName:
                        description: |-
                          Secret with `username` and `password` of a user with the role root, if authentication is
                          enabled.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - endpoints
                    type: object
                  restore:
                    description: |-
                      The backup to restore. The first member restores it, and the others receive the data from
                      that member.
                    properties:
                      azure:
                        description: A file in a container of Azure Blob Storage.
                          `path` names the file.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            type: string
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `accountKey`, an access key of
                              the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global
                              Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      backupName:
                        description: Name of a MetaStoreBackup.
                        maxLength: 253
                        minLength: 1
                        type: string
                      claim:
                        description: A file in a PersistentVolumeClaim. `path` names
                          the file.
                        properties:
                          name:
                            description: Name of the claim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                                part == ''..'')'
                        required:
                        - name
                        type: object
                      gcs:
                        description: A file in a bucket of Google Cloud Storage. `path`
                          names the file.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `serviceAccountKey`, the JSON
                              file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      newest:
                        description: |-
                          Restores the newest backup of a cluster, even if all objects of Kubernetes are lost. `path`
                          then names the directory in which its backups were written.
                        properties:
                          before:
                            description: Ignores backups that were taken after this
                              time, or after `until.time`.
                            format: date-time
                            type: string
                          clusterName:
                            description: Name of the cluster that was backed up.
                            maxLength: 40
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the cluster that was backed
                              up; that of this object if absent.
                            maxLength: 63
                            minLength: 1
                            type: string
                        required:
                        - clusterName
                        type: object
                      revisionBump:
                        default: 1000000000
                        description: |-
                          Number that is added to the revision, so that clients with a cache notice the restore. It is
                          added to the backup's revision, or to the cluster's newest one if that is known and higher.
                          0 for none.
                        format: int64
                        minimum: 0
                        type: integer
                      s3:
                        description: 'A file in a bucket: a backup of MetaStore or
                          a snapshot of etcd. `path` names the file.'
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                          caSecretName:
                            description: 'Secret with `ca.crt`: CA certificates that
                              are trusted in addition to the public ones.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          credentialsSecretName:
                            description: |-
                              Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                              them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                              `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the service, unless it is that of
                              Amazon.
                            maxLength: 512
                            minLength: 1
                            type: string
                          kmsKeyId:
                            description: ID or ARN of the key for `aws:kms`; the account's
                              default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret
                              or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default
                              if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          virtualHostedStyle:
                            default: false
                            description: |-
                              Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                              not contain the bucket in either case.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                        - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                            && self.serverSideEncryption == ''aws:kms'')'
                      until:
                        description: |-
                          Also restores the archived changes since the backup, up to this point in time; `{}` for all
                          changes. None if absent.
                        properties:
                          revision:
                            description: Restores the changes up to and including
                              this revision.
                            format: int64
                            minimum: 1
                            type: integer
                          time:
                            description: Restores the changes that were received by
                              this time.
                            format: date-time
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: name a time or a revision
                          rule: '!has(self.time) || !has(self.revision)'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one backup: backupName, s3, gcs, azure or claim'
                      rule: '[has(self.backupName), has(self.s3), has(self.gcs), has(self.azure),
                        has(self.claim)].filter(named, named).size() == 1'
                    - message: 'newest searches a location: name s3, gcs, azure or
                        claim instead of backupName'
                      rule: '!has(self.newest) || !has(self.backupName)'
                    - message: 'newest finds a backup by its time: name until.time
                        instead of until.revision, or the file of a backup'
                      rule: '!has(self.newest) || !has(self.until) || !has(self.until.revision)'
                type: object
                x-kubernetes-validations:
                - message: 'name one thing to begin with: restore or migrate'
                  rule: has(self.restore) != has(self.migrate)
              clientService:
                default:
                  type: ClusterIP
                description: The service for clients.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the service, for load balancers.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  externalTrafficPolicy:
                    description: Which members a node routes external clients to;
                      `Cluster` if absent.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  ipFamilyPolicy:
                    description: Whether the service gets an IPv4 and an IPv6 address;
                      a new service gets one address if absent.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    type: string
                  loadBalancerClass:
                    description: Class of the load balancer, which selects its controller;
                      the default one if absent.
                    maxLength: 317
                    minLength: 1
                    type: string
                  loadBalancerSourceRanges:
                    description: Addresses of clients that the load balancer admits,
                      such as `10.0.0.0/8`; all if empty.
                    items:
                      maxLength: 49
                      pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                      type: string
                    maxItems: 64
                    type: array
                  nodePort:
                    description: Port of the nodes for port 2379; Kubernetes chooses
                      one if absent.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                  passwordNodePort:
                    description: Port of the nodes for `tls.client.passwordPort`;
                      Kubernetes chooses one if absent.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                  trafficDistribution:
                    description: |-
                      Which members Kubernetes prefers for a client. `PreferClose` needs Kubernetes 1.31, the others
                      need 1.34.
                    enum:
                    - PreferClose
                    - PreferSameZone
                    - PreferSameNode
                    type: string
                  type:
                    default: ClusterIP
                    description: Where the service is reachable from.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: loadBalancerClass and loadBalancerSourceRanges need the
                    type LoadBalancer
                  rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass)
                    && (!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size()
                    == 0)
                - message: nodePort, passwordNodePort and externalTrafficPolicy need
                    the type NodePort or LoadBalancer
                  rule: self.type != 'ClusterIP' || !has(self.nodePort) && !has(self.passwordNodePort)
                    && !has(self.externalTrafficPolicy)
                - message: 'Kubernetes cannot change the class of a load balancer:
                    set another type first'
                  rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer'
                    || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass)
                    && (!has(self.loadBalancerClass) || self.loadBalancerClass ==
                    oldSelf.loadBalancerClass)
              clusterDomain:
                default: cluster.local
                description: DNS domain of the Kubernetes cluster. It cannot be changed
                  after the members have started.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: not a domain such as cluster.local
                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
              defragment:
                default: {}
                description: When members are defragmented.
                properties:
                  reclaimablePercent:
                    description: |-
                      Reclaimable share of a member's data files, in percent, that triggers a defragmentation, if
                      it is at least 8 MiB, and at most once a day; never if absent.
                    format: int32
                    maximum: 95
                    minimum: 10
                    type: integer
                  schedule:
                    description: |-
                      Cron schedule in UTC, such as `0 3 * * *` or `@daily`; none if absent. A time that was
                      missed by more than an hour is skipped.
                    maxLength: 64
                    minLength: 1
                    type: string
                type: object
              deletionProtection:
                description: |-
                  While true, Kubernetes refuses to delete the cluster and its namespace. The condition
                  `DeletionProtected` confirms it.
                type: boolean
              engine:
                default: RocksDB
                description: Where members store their state. It cannot be changed
                  later.
                enum:
                - RocksDB
                - Memory
                type: string
                x-kubernetes-validations:
                - message: the engine cannot be changed
                  rule: self == oldSelf
              extraArgs:
                additionalProperties:
                  type: string
                description: 'Additional flags of the members, by name without dashes:
                  `max-request-bytes: "10485760"`.'
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: name, version, addresses, folders, membership, quotas,
                    certificates and engine are set by the operator from other fields
                  rule: self.all(flag, !['name', 'version', 'data-dir', 'wal-dir',
                    'config-file', 'listen-', 'advertise-', 'initial-', 'discovery',
                    'force-new-cluster', 'strict-reconfig-check', 'max-learners',
                    'storage-engine', 'quota-', 'group-', 'prefix-quota-', 'auto-compaction-',
                    'cert-file', 'key-file', 'trusted-ca-file', 'client-', 'peer-',
                    'auto-tls', 'auto-repair', 'unsafe-', '-'].exists(own, flag.startsWith(own)))
              extraMetadata:
                description: Additional labels and annotations of the cluster's objects.
                  A change restarts no member.
                properties:
                  claims:
                    description: Those of the members' PersistentVolumeClaims.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: annotations under metastore.io/ are the operator's
                          rule: self.all(name, !name.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: a value of a label has letters and digits, and
                            only between them also '-', '_' and '.'
                          rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                        - message: labels under metastore.io/, and name, instance,
                            version and managed-by under app.kubernetes.io/, are the
                            operator's
                          rule: self.all(label, !label.startsWith('metastore.io/')
                            && !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                            'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                    type: object
                  secrets:
                    description: Those of the Secrets that the operator creates.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: annotations under metastore.io/ are the operator's
                          rule: self.all(name, !name.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: a value of a label has letters and digits, and
                            only between them also '-', '_' and '.'
                          rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                        - message: labels under metastore.io/, and name, instance,
                            version and managed-by under app.kubernetes.io/, are the
                            operator's
                          rule: self.all(label, !label.startsWith('metastore.io/')
                            && !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                            'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                    type: object
                  services:
                    description: Those of both Services.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: annotations under metastore.io/ are the operator's
                          rule: self.all(name, !name.startsWith('metastore.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: a key is not a name such as team or example.com/team
                          rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: a value of a label has letters and digits, and
                            only between them also '-', '_' and '.'
                          rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                        - message: labels under metastore.io/, and name, instance,
                            version and managed-by under app.kubernetes.io/, are the
                            operator's
                          rule: self.all(label, !label.startsWith('metastore.io/')
                            && !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                            'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                    type: object
                type: object
              haltedMember:
                description: |-
                  Ordinal of a member that must not run, so that you can inspect its volume from its pod. It
                  is stopped once the others have a quorum without it, and restarted if they lose it.
                format: int32
                maximum: 8
                minimum: 0
                type: integer
              hibernated:
                default: false
                description: While true, no member runs. The volumes remain, and the
                  members return with their data.
                type: boolean
              image:
                description: |-
                  Image of the members. Add a tag only if it differs from the version. The operator's default
                  image if empty.
                maxLength: 512
                minLength: 1
                type: string
              monitoring:
                default:
                  enabled: false
                description: Objects for Prometheus, if its operator is installed.
                properties:
                  enabled:
                    default: false
                    description: Whether a PodMonitor, alerts and a dashboard are
                      created.
                    type: boolean
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Labels by which Prometheus selects these objects.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: a value of a label has letters and digits, and only
                        between them also '-', '_' and '.'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                type: object
              networkPolicy:
                default:
                  enabled: false
                description: Which other pods can connect.
                properties:
                  clients:
                    description: |-
                      Clients that can then reach the client port, in the format of `from` in a NetworkPolicy; all
                      if empty.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic
                        to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock.
                            If this field is set then neither of the other fields
                            can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should
                                not be included within an IPBlock Valid examples are
                                "192.168.1.0/24" or "2001:db8::/64" Except values
                                will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector
                                  that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship
                                      to a set of values. Valid operators are In,
                                      NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                      If the operator is In or NotIn, the values array
                                      must be non-empty. If the operator is Exists
                                      or DoesNotExist, the values array must be empty.
                                      This array is replaced during a strategic merge
                                      patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                                A single {key,value} in the matchLabels map is equivalent
                                to an element of matchExpressions, whose key field
                                is "key", the operator is "In", and the values array
                                contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector
                                  that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship
                                      to a set of values. Valid operators are In,
                                      NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                      If the operator is In or NotIn, the values array
                                      must be non-empty. If the operator is Exists
                                      or DoesNotExist, the values array must be empty.
                                      This array is replaced during a strategic merge
                                      patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                                A single {key,value} in the matchLabels map is equivalent
                                to an element of matchExpressions, whose key field
                                is "key", the operator is "In", and the values array
                                contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: name pods by podSelector and namespaceSelector, or
                        addresses by ipBlock
                      rule: self.all(peer, has(peer.ipBlock) != (has(peer.podSelector)
                        || has(peer.namespaceSelector)))
                  enabled:
                    default: false
                    description: Whether a NetworkPolicy restricts the peer port to
                      members.
                    type: boolean
                type: object
              paused:
                default: false
                description: |-
                  While true, the operator makes no changes except to renew expiring certificates. It still
                  updates the status.
                type: boolean
              pod:
                default:
                  terminationGracePeriodSeconds: 30
                description: Additional settings of the members' pods.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Additional annotations, also of the pods of Jobs
                      for backups.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: annotations under metastore.io/ are the operator's
                      rule: self.all(name, !name.startsWith('metastore.io/'))
                  env:
                    description: |-
                      Environment variables of the members. Flags are set in `extraArgs`, not by variables such as
                      `ETCD_LOG_LEVEL`.
                    items:
                      description: EnvVar represents an environment variable present
                        in a Container.
                      properties:
                        name:
                          description: Name of the environment variable. May consist
                            of any printable ASCII characters except '='.
                          type: string
                        value:
                          description: 'Variable references $(VAR_NAME) are expanded
                            using the previously defined environment variables in
                            the container and any service environment variables. If
                            a variable cannot be resolved, the reference in the input
                            string will be unchanged. Double $$ are reduced to a single
                            $, which allows for escaping the $(VAR_NAME) syntax: i.e.
                            "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)".
                            Escaped references will never be expanded, regardless
                            of whether the variable exists or not. Defaults to "".'
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                            Cannot be used if value is not empty.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its
                                    key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: 'Selects a field of the pod: supports metadata.name,
                                metadata.namespace, `metadata.labels[''<KEY>'']`,
                                `metadata.annotations[''<KEY>'']`, spec.nodeName,
                                spec.serviceAccountName, status.hostIP, status.podIP,
                                status.podIPs.'
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath
                                    is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the
                                    specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                                Requires the EnvFiles feature gate to be enabled.
                              properties:
                                key:
                                  description: The key within the env file. An invalid
                                    key will prevent the pod from starting. The keys
                                    defined within a source may consist of any printable
                                    ASCII characters except '='. During Alpha stage
                                    of the EnvFiles feature gate, the key size is
                                    limited to 128 characters.
                                  type: string
                                optional:
                                  description: |-
                                    Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                    If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                  type: boolean
                                path:
                                  description: The path within the volume from which
                                    to select the file. Must be relative and may not
                                    contain the '..' path or start with '..'.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing
                                    the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: 'Selects a resource of the container: only
                                resources limits and requests (limits.cpu, limits.memory,
                                limits.ephemeral-storage, requests.cpu, requests.memory
                                and requests.ephemeral-storage) are currently supported.'
                              properties:
                                containerName:
                                  description: 'Container name: required for volumes,
                                    optional for env vars'
                                  type: string
                                divisor:
                                  description: Specifies the output format of the
                                    exposed resources, defaults to "1"
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: 'Required: resource to select'
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's
                                namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.  Must
                                    be a valid secret key.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key
                                    must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: set flags in extraArgs; POD_NAME is the operator's
                      rule: self.all(one, !one.name.startsWith('ETCD_') && one.name
                        != 'POD_NAME')
                  imagePullSecrets:
                    description: Secrets for pulling images.
                    items:
                      description: LocalObjectReference contains enough information
                        to let you locate the referenced object inside the same namespace.
                      properties:
                        name:
                          description: 'Name of the referent. This field is effectively
                            required, but due to backwards compatibility is allowed
                            to be empty. Instances of this type with an empty value
                            here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Additional labels, also of the pods of Jobs for backups.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: a value of a label has letters and digits, and only
                        between them also '-', '_' and '.'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                    - message: labels under metastore.io/, and name, instance, version
                        and managed-by under app.kubernetes.io/, are the operator's
                      rule: self.all(label, !label.startsWith('metastore.io/') &&
                        !(label in ['app.kubernetes.io/instance', 'app.kubernetes.io/managed-by',
                        'app.kubernetes.io/name', 'app.kubernetes.io/version']))
                  template:
                    description: |-
                      Strategic merge patch of the members' pod template, with `metadata` and `spec`. The member's
                      container is `metastore`. Its command, its data volume and the pod's address cannot be
                      changed.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  terminationGracePeriodSeconds:
                    default: 30
                    description: Time in seconds for a member to exit before it is
                      killed.
                    format: int64
                    maximum: 3600
                    minimum: 10
                    type: integer
                type: object
              quotaBackendBytes:
                description: |-
                  Size of the data in bytes above which a member rejects writes until enough space is free; 2
                  GiB if absent.
                format: int64
                minimum: 16777216
                type: integer
              quotas:
                description: |-
                  Limits for parts of the data, and the recovery of a full store. A change restarts the
                  members.
                properties:
                  groupDepth:
                    description: Number of path segments by which keys outside of
                      `/registry/` are grouped; 1 if absent.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                  groupMode:
                    description: Whether a group above its share only causes a warning,
                      or cannot grow; `Warn` if absent.
                    enum:
                    - Warn
                    - Enforce
                    type: string
                  groupPercent:
                    description: |-
                      Share of `quotaBackendBytes` for any one group of keys, such as a Kubernetes resource, in
                      percent; 0 for no limit, 50 if absent.
                    format: int32
                    maximum: 100
                    minimum: 0
                    type: integer
                  prefixes:
                    description: |-
                      Limits for the keys with a prefix. A prefix at its limit cannot grow; all other writes
                      continue.
                    items:
                      description: Limits for the keys with a prefix.
                      properties:
                        bytes:
                          description: Maximum size of the keys and their values,
                            such as `512Mi`; no limit if absent.
                          maxLength: 24
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: not a size such as 512Mi
                            rule: self.matches('^([0-9]{1,18}|[0-9]{1,6}([.][0-9]{1,6})?([KMGT]i|[kMGT]))$')
                              && self.matches('[1-9]')
                        keys:
                          description: Maximum number of keys; no limit if absent.
                          format: int64
                          minimum: 1
                          type: integer
                        prefix:
                          description: The prefix, such as `/registry/events/`.
                          maxLength: 128
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: a prefix cannot contain commas or control characters,
                              or start or end with a space
                            rule: '!self.matches(''[,\\p{Cc}]|^\\p{Z}|\\p{Z}$'')'
                          - message: members would read this prefix as a list of limits;
                              give each prefix an item of its own
                            rule: '!self.matches(''=[0-9][0-9A-Za-z._]*[;\\p{Z}]'')'
                      required:
                      - prefix
                      type: object
                      x-kubernetes-validations:
                      - message: set bytes, keys or both
                        rule: has(self.bytes) || has(self.keys)
                    maxItems: 200
                    type: array
                    x-kubernetes-list-map-keys:
                    - prefix
                    x-kubernetes-list-type: map
                  recovery:
                    description: |-
                      Which stores compact their oldest history at the quota instead of raising NOSPACE; `Kubernetes`
                      if absent.
                    enum:
                    - Kubernetes
                    - Always
                    - Never
                    type: string
                type: object
              replicas:
                default: 3
                description: |-
                  Number of voting members. Use an odd number: four members tolerate no more failures than
                  three.
                format: int32
                maximum: 9
                minimum: 1
                type: integer
              resources:
                description: |-
                  CPU and memory of each member. Jobs have the same limits (at least 512Mi of memory); if the
                  namespace requires it, exactly these resources.
                properties:
                  claims:
                    description: |-
                      Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                      This field depends on the DynamicResourceAllocation feature gate.

                      This field is immutable. It can only be set for containers.
                    items:
                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                      properties:
                        name:
                          description: Name must match the name of one entry in pod.spec.resourceClaims
                            of the Pod where this field is used. It makes that resource
                            available inside a container.
                          type: string
                        request:
                          description: Request is the name chosen for a request in
                            the referenced claim. If empty, everything from the claim
                            is made available, otherwise only the result of this request.
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  limits:
                    additionalProperties:
                      description: "Quantity is a fixed-point representation of a
                        number. It provides convenient marshaling/unmarshaling in
                        JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe
                        serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note
                        that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>
                        \          ::= 0 | 1 | ... | 9 <digits>          ::= <digit>
                        | <digit><digits> <number>          ::= <digits> | <digits>.<digits>
                        | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\"
                        <signedNumber>    ::= <number> | <sign><number> <suffix>          ::=
                        <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::=
                        Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of
                        units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>
                        \      ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that
                        1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent>
                        ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo
                        matter which of the three exponent forms is used, no quantity
                        may represent a number greater than 2^63-1 in magnitude, nor
                        may it have more than 3 decimal places. Numbers larger or
                        more precise will be capped or rounded up. (E.g.: 0.1m will
                        rounded up to 1m.) This may be extended in the future if we
                        require larger or smaller quantities.\n\nWhen a Quantity is
                        parsed from a string, it will remember the type of suffix
                        it had, and will use the same type again when it is serialized.\n\nBefore
                        serializing, Quantity will be put in \"canonical form\". This
                        means that Exponent/suffix will be adjusted up or down (with
                        a corresponding increase or decrease in Mantissa) such that:\n\n-
                        No precision is lost - No fractional digits will be emitted
                        - The exponent (or suffix) is as large as possible.\n\nThe
                        sign will be omitted unless the number is negative.\n\nExamples:\n\n-
                        1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized
                        as \"1536Mi\"\n\nNote that the quantity will NEVER be internally
                        represented by a floating point number. That is the whole
                        point of this exercise.\n\nNon-canonical values will still
                        parse as long as they are well formed, but will be re-emitted
                        in their canonical form. (So always use canonical form, or
                        don't diff.)\n\nThis format is intended to make it difficult
                        to use these numbers without writing some sort of special
                        handling code in the hopes that that will cause implementors
                        to also use a fixed point implementation."
                      x-kubernetes-int-or-string: true
                    description: 'Limits describes the maximum amount of compute resources
                      allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                    type: object
                  requests:
                    additionalProperties:
                      description: "Quantity is a fixed-point representation of a
                        number. It provides convenient marshaling/unmarshaling in
                        JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe
                        serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note
                        that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>
                        \          ::= 0 | 1 | ... | 9 <digits>          ::= <digit>
                        | <digit><digits> <number>          ::= <digits> | <digits>.<digits>
                        | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\"
                        <signedNumber>    ::= <number> | <sign><number> <suffix>          ::=
                        <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::=
                        Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of
                        units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>
                        \      ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that
                        1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent>
                        ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo
                        matter which of the three exponent forms is used, no quantity
                        may represent a number greater than 2^63-1 in magnitude, nor
                        may it have more than 3 decimal places. Numbers larger or
                        more precise will be capped or rounded up. (E.g.: 0.1m will
                        rounded up to 1m.) This may be extended in the future if we
                        require larger or smaller quantities.\n\nWhen a Quantity is
                        parsed from a string, it will remember the type of suffix
                        it had, and will use the same type again when it is serialized.\n\nBefore
                        serializing, Quantity will be put in \"canonical form\". This
                        means that Exponent/suffix will be adjusted up or down (with
                        a corresponding increase or decrease in Mantissa) such that:\n\n-
                        No precision is lost - No fractional digits will be emitted
                        - The exponent (or suffix) is as large as possible.\n\nThe
                        sign will be omitted unless the number is negative.\n\nExamples:\n\n-
                        1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized
                        as \"1536Mi\"\n\nNote that the quantity will NEVER be internally
                        represented by a floating point number. That is the whole
                        point of this exercise.\n\nNon-canonical values will still
                        parse as long as they are well formed, but will be re-emitted
                        in their canonical form. (So always use canonical form, or
                        don't diff.)\n\nThis format is intended to make it difficult
                        to use these numbers without writing some sort of special
                        handling code in the hopes that that will cause implementors
                        to also use a fixed point implementation."
                      x-kubernetes-int-or-string: true
                    description: 'Requests describes the minimum amount of compute
                      resources required. If Requests is omitted for a container,
                      it defaults to Limits if that is explicitly specified, otherwise
                      to an implementation-defined value. Requests cannot exceed Limits.
                      More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                    type: object
                type: object
              rollout:
                default:
                  progressDeadlineSeconds: 600
                  supervised: false
                description: How changes are rolled out to the members.
                properties:
                  progressDeadlineSeconds:
                    default: 600
                    description: |-
                      Time in seconds within which an updated member must become ready; otherwise the change is
                      reverted. Members that took long to start before have more time.
                    format: int64
                    minimum: 10
                    type: integer
                  supervised:
                    default: false
                    description: |-
                      Whether the last member, which is the leader, is updated only after you approve the rollout
                      with the annotation `metastore.io/approve-rollout`. The condition Progressing contains the
                      required value.
                    type: boolean
                type: object
              scheduling:
                default:
                  forbidInterruption: false
                  nodes: Preferred
                  zones: Preferred
                description: Where members run.
                properties:
                  forbidInterruption:
                    default: false
                    description: |-
                      Whether pods of clusters with one or two members must not be evicted. Such a cluster is
                      interrupted by each eviction; with the default, nodes can still be drained and changes
                      rolled out.
                    type: boolean
                  leaderZones:
                    description: |-
                      Preferred zones of the leader, the best first. This requires `watchNodes` in the operator's
                      chart, or Kubernetes 1.35, whose pods have their zone as a label.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  nodeAffinity:
                    description: Required or preferred nodes.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler will prefer to schedule pods to
                          nodes that satisfy the affinity expressions specified by
                          this field, but it may choose a node that violates one or
                          more of the expressions. The node that is most preferred
                          is the one with the greatest sum of weights, i.e. for each
                          node that meets all of the scheduling requirements (resource
                          request, requiredDuringScheduling affinity expressions,
                          etc.), compute a sum by iterating through the elements of
                          this field and adding "weight" to the sum if the node matches
                          the corresponding matchExpressions; the node(s) with the
                          highest sum are the most preferred.
                        items:
                          description: An empty preferred scheduling term matches
                            all objects with implicit weight 0 (i.e. it's a no-op).
                            A null preferred scheduling term matches no objects (i.e.
                            is also a no-op).
                          properties:
                            preference:
                              description: A node selector term, associated with the
                                corresponding weight.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements
                                    by node's labels.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements
                                    by node's fields.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            weight:
                              description: Weight associated with matching the corresponding
                                nodeSelectorTerm, in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - preference
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: If the affinity requirements specified by this
                          field are not met at scheduling time, the pod will not be
                          scheduled onto the node. If the affinity requirements specified
                          by this field cease to be met at some point during pod execution
                          (e.g. due to an update), the system may or may not try to
                          eventually evict the pod from its node.
                        properties:
                          nodeSelectorTerms:
                            description: Required. A list of node selector terms.
                              The terms are ORed.
                            items:
                              description: A null or empty node selector term matches
                                no objects. The requirements of them are ANDed. The
                                TopologySelectorTerm type implements a subset of the
                                NodeSelectorTerm.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements
                                    by node's labels.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements
                                    by node's fields.
                                  items:
                                    description: A node selector requirement is a
                                      selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship
                                          to a set of values. Valid operators are
                                          In, NotIn, Exists, DoesNotExist. Gt, and
                                          Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If
                                          the operator is In or NotIn, the values
                                          array must be non-empty. If the operator
                                          is Exists or DoesNotExist, the values array
                                          must be empty. If the operator is Gt or
                                          Lt, the values array must have a single
                                          element, which will be interpreted as an
                                          integer. This array is replaced during a
                                          strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            type: array
                        required:
                        - nodeSelectorTerms
                        type: object
                    type: object
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Labels that a node must have.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: a key is not a name such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: a value of a label has letters and digits, and only
                        between them also '-', '_' and '.'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                  nodes:
                    default: Preferred
                    description: Whether two members can share a node.
                    enum:
                    - Preferred
                    - Required
                    type: string
                  priorityClassName:
                    description: Priority class of the members.
                    maxLength: 253
                    minLength: 1
                    type: string
                  tolerations:
                    description: Taints that members tolerate.
                    items:
                      description: The pod this Toleration is attached to tolerates
                        any taint that matches the triple <key,value,effect> using
                        the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                            Empty means match all taint effects. When specified, allowed
                            values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies
                            to. Empty means match all taint keys. If the key is empty,
                            operator must be Exists; this combination means to match
                            all values and all keys.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to
                            the value. Valid operators are Exists and Equal. Defaults
                            to Equal. Exists is equivalent to wildcard for value,
                            so that a pod can tolerate all taints of a particular
                            category.
                          type: string
                        tolerationSeconds:
                          description: TolerationSeconds represents the period of
                            time the toleration (which must be of effect NoExecute,
                            otherwise this field is ignored) tolerates the taint.
                            By default, it is not set, which means tolerate the taint
                            forever (do not evict). Zero and negative values will
                            be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches
                            to. If the operator is Exists, the value should be empty,
                            otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  zones:
                    default: Preferred
                    description: |-
                      Whether members can share a zone. `Required` distributes them evenly over at least two
                      zones.
                    enum:
                    - Preferred
                    - Required
                    type: string
                type: object
              storage:
                default:
                  retention: Retain
                  size: 8Gi
                description: The volume of each member.
                properties:
                  className:
                    description: |-
                      Storage class of the volumes; the default class if absent. If it changes, the members move
                      to volumes of the new class one by one, and receive their data from the others.
                    maxLength: 253
                    minLength: 1
                    type: string
                  replaceAfterSeconds:
                    description: |-
                      Seconds after which a member that cannot run on its node gives up its volume, and is rebuilt
                      on another node. Choose more than a reboot takes. If absent, that happens only when the node
                      is deleted. Both need `watchNodes` in the operator's chart.
                    format: int32
                    minimum: 10
                    type: integer
                  retention:
                    default: Retain
                    description: |-
                      What happens to the volumes when the cluster is deleted. A later cluster of the same name
                      reuses retained volumes.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    default: 8Gi
                    description: |-
                      Size of a volume, such as `8Gi`. Volumes grow if their storage class supports it. For a
                      smaller size the members move to new volumes one by one.
                    maxLength: 24
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: not a size such as 8Gi
                      rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                type: object
              tls:
                default:
                  client:
                    plaintext: false
                  enabled: true
                description: TLS, and which clients may connect.
                properties:
                  certManager:
                    description: |-
                      Issuers of cert-manager. The operator issues the certificates if this and `secrets` are
                      absent. If the source of the certificates changes, members and clients move to the new one
                      in phases, and you approve the last ones.
                    properties:
                      clientIssuer:
                        description: Issuer of the certificates for the client port.
                        properties:
                          group:
                            default: cert-manager.io
                            description: API group of the issuer; that of an external
                              issuer, such as `awspca.cert-manager.io`.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: not a domain such as cluster.local
                              rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                          kind:
                            default: Issuer
                            description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                              or a kind of another group.'
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      peerIssuer:
                        description: Issuer of the certificates that members use among
                          each other.
                        properties:
                          group:
                            default: cert-manager.io
                            description: API group of the issuer; that of an external
                              issuer, such as `awspca.cert-manager.io`.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: not a domain such as cluster.local
                              rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                          kind:
                            default: Issuer
                            description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                              or a kind of another group.'
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - clientIssuer
                    - peerIssuer
                    type: object
                  client:
                    default:
                      plaintext: false
                    description: The client port.
                    properties:
                      passwordPort:
                        description: |-
                          Whether port 2377 accepts TLS clients without a certificate, which authenticate with a
                          password. It needs `auth.enabled`.
                        type: boolean
                      plaintext:
                        default: false
                        description: |-
                          Whether clients without TLS are also accepted, until all have certificates: on port 2379
                          together with the others, and on port 2378.
                        type: boolean
                    type: object
                  enabled:
                    default: true
                    description: |-
                      Whether members use TLS for clients and for each other, and require certificates. It can be
                      enabled later, together with `client.plaintext`, but not disabled again.
                    type: boolean
                  extraSans:
                    description: |-
                      Additional names and IP addresses at which clients reach the members, such as
                      `orders.example.com` or `*.example.com`.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: a certificate has names such as orders.example.com
                        or *.example.com, and IP addresses, all without a port
                      rule: self.all(name, name.matches('^([*][.])?[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                        || name.matches('^([0-9a-fA-F]{1,4}:){7}[0-9a-fA-F]{1,4}$')
                        || name.matches('^([0-9a-fA-F]{1,4}(:[0-9a-fA-F]{1,4})*)?::([0-9a-fA-F]{1,4}(:[0-9a-fA-F]{1,4})*)?$')
                        && !name.matches('([0-9a-fA-F]{1,4}:+){7}[0-9a-fA-F]{1,4}'))
                  secrets:
                    description: Secrets with certificates that you provide and renew.
                    properties:
                      operator:
                        description: The operator's client certificate.
                        maxLength: 253
                        minLength: 1
                        type: string
                      peer:
                        description: The members' certificate for each other.
                        maxLength: 253
                        minLength: 1
                        type: string
                      server:
                        description: The members' certificate for clients.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - operator
                    - peer
                    - server
                    type: object
                type: object
                x-kubernetes-validations:
                - message: certificates come from cert-manager or from secrets of
                    your own, not from both
                  rule: '!(has(self.certManager) && has(self.secrets))'
                - message: turn TLS on together with client.plaintext, or clients
                    are cut off; take that back when all have certificates
                  rule: oldSelf.enabled || !self.enabled || self.client.plaintext
              version:
                description: Version of MetaStore, such as `1.4.2`. Change it by one
                  minor version at a time.
                maxLength: 32
                pattern: ^[0-9]+\.[0-9]+\.[0-9]+$
                type: string
            required:
            - version
            type: object
            x-kubernetes-validations:
            - message: 'bootstrap belongs to the beginning of a cluster: neither add
                nor remove it; restore a backup into a new one'
              rule: has(oldSelf.bootstrap) || !has(self.bootstrap)
            - message: 'auth needs tls: passwords would pass in the clear'
              rule: '!self.auth.enabled || self.tls.enabled'
            - message: 'tls.client.passwordPort needs auth.enabled: any client could
                read and change all data'
              rule: self.auth.enabled || !has(self.tls.client.passwordPort) || !self.tls.client.passwordPort
            - message: 'auth.jwt says which tokens members give: take auth-token out
                of extraArgs'
              rule: '!has(self.auth.jwt) || !has(self.extraArgs) || !(''auth-token''
                in self.extraArgs)'
          status:
            default:
              observedGeneration: -1
            description: |-
              The state of the cluster when the operator last reconciled it. Values that change continuously
              may be 30 seconds old.
            properties:
              certificateIssuer:
                description: |-
                  Source of the members' certificates, and the change to another one; absent until the members
                  use TLS.
                properties:
                  cancelled:
                    description: Number of the last source to which a change was cancelled.
                    format: int32
                    type: integer
                  other:
                    description: |-
                      The other source during a change: the next one, or the former one as soon as the members
                      present the new certificates.
                    properties:
                      certManager:
                        description: Issuers of cert-manager.
                        properties:
                          clientIssuer:
                            description: Issuer of the certificates for the client
                              port.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          peerIssuer:
                            description: Issuer of the certificates that members use
                              among each other.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                        required:
                        - clientIssuer
                        - peerIssuer
                        type: object
                      number:
                        default: 0
                        description: |-
                          Number of sources before this one. Unless it is 0, the names of the Secrets with these
                          certificates end with it.
                        format: int32
                        type: integer
                      secrets:
                        description: Secrets with certificates that you provide and
                          renew.
                        properties:
                          operator:
                            description: The operator's client certificate.
                            maxLength: 253
                            minLength: 1
                            type: string
                          peer:
                            description: The members' certificate for each other.
                            maxLength: 253
                            minLength: 1
                            type: string
                          server:
                            description: The members' certificate for clients.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - operator
                        - peer
                        - server
                        type: object
                    type: object
                  phase:
                    description: A phase of the change to another source of certificates.
                    enum:
                    - TrustBoth
                    - ReplaceClientCertificates
                    - ReplaceMemberCertificates
                    - TrustNewOnly
                    - RestoreClientCertificates
                    type: string
                  present:
                    default:
                      number: 0
                    description: Source of the certificates that the members present.
                    properties:
                      certManager:
                        description: Issuers of cert-manager.
                        properties:
                          clientIssuer:
                            description: Issuer of the certificates for the client
                              port.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          peerIssuer:
                            description: Issuer of the certificates that members use
                              among each other.
                            properties:
                              group:
                                default: cert-manager.io
                                description: API group of the issuer; that of an external
                                  issuer, such as `awspca.cert-manager.io`.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: not a domain such as cluster.local
                                  rule: self.matches('^[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*$')
                              kind:
                                default: Issuer
                                description: 'Kind of the issuer: `Issuer`, `ClusterIssuer`,
                                  or a kind of another group.'
                                maxLength: 63
                                minLength: 1
                                type: string
                              name:
                                description: Name of the issuer.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                        required:
                        - clientIssuer
                        - peerIssuer
                        type: object
                      number:
                        default: 0
                        description: |-
                          Number of sources before this one. Unless it is 0, the names of the Secrets with these
                          certificates end with it.
                        format: int32
                        type: integer
                      secrets:
                        description: Secrets with certificates that you provide and
                          renew.
                        properties:
                          operator:
                            description: The operator's client certificate.
                            maxLength: 253
                            minLength: 1
                            type: string
                          peer:
                            description: The members' certificate for each other.
                            maxLength: 253
                            minLength: 1
                            type: string
                          server:
                            description: The members' certificate for clients.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - operator
                        - peer
                        - server
                        type: object
                    type: object
                type: object
              certificates:
                description: The certificates of the members and the operator, in
                  the order of their expiry.
                items:
                  description: The expiry of a certificate.
                  properties:
                    file:
                      description: '`tls.crt`, or `ca.crt` for the certificate of
                        its CA.'
                      type: string
                    notAfter:
                      description: Time when it expires.
                      format: date-time
                      type: string
                    secret:
                      description: The Secret that contains it.
                      type: string
                  required:
                  - file
                  - notAfter
                  - secret
                  type: object
                type: array
              clusterId:
                description: |-
                  Cluster ID, 16 hexadecimal digits; absent until the cluster is bootstrapped, and never
                  removed afterwards.
                type: string
              compaction:
                description: 'The operator''s last compaction: its revision and time.'
                properties:
                  revision:
                    description: The revision.
                    format: int64
                    type: integer
                  time:
                    description: Time when it was the newest one, or when the cluster
                      was compacted to it.
                    format: date-time
                    type: string
                required:
                - revision
                - time
                type: object
              conditions:
                description: Conditions.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: Client URLs, separated by commas.
                type: string
              incarnation:
                description: |-
                  Identifies the data that the cluster uses: the start, as Unix time in seconds, of the
                  MetaStoreTask that last replaced it with a backup; absent if there was none. It is recorded
                  before any member uses the data.
                format: int64
                type: integer
              keptClaims:
                description: UIDs of claims with data from before a recovery. The
                  operator never deletes them.
                items:
                  type: string
                type: array
              leader:
                description: Name of the leader.
                type: string
              letGo:
                description: |-
                  UID of the StatefulSet that was deleted without its pods in order to recreate it, which
                  happens even if the cluster is paused.
                type: string
              members:
                description: Members, by ordinal.
                items:
                  description: A member.
                  properties:
                    dbSizeBytes:
                      description: Size of its data in bytes.
                      format: int64
                      type: integer
                    id:
                      description: ID of the member, 16 hexadecimal digits.
                      type: string
                    lag:
                      description: Number of log entries that it lags behind the leader.
                      format: int64
                      type: integer
                    lastDefragmentTime:
                      description: Time of its last defragmentation.
                      format: date-time
                      type: string
                    learner:
                      description: Whether it was a learner when a quorum last responded.
                      type: boolean
                    name:
                      description: Name of the member, which is also that of its pod.
                      type: string
                    node:
                      description: Node of its pod, or else of its local volume.
                      type: string
                    ordinal:
                      description: Ordinal of the member's pod.
                      format: int32
                      type: integer
                    role:
                      description: Role of a member in its cluster.
                      enum:
                      - Leader
                      - Follower
                      - Learner
                      type: string
                    version:
                      description: Version that it runs.
                      type: string
                    zone:
                      description: Zone of that node.
                      type: string
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              migration:
                description: |-
                  Progress of the migration from another cluster (`bootstrap.migrate`); absent at all other
                  times.
                properties:
                  lastWriteTime:
                    description: |-
                      Time when a newer revision was last found. It advances as long as the source receives
                      writes.
                    format: date-time
                    type: string
                  revision:
                    description: The newest replicated revision; absent until the
                      initial copy is complete.
                    format: int64
                    type: integer
                type: object
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              operation:
                description: |-
                  The operation in progress, from its first step to its last; absent if nothing is left to do
                  or a user must act.
                properties:
                  kind:
                    description: The purpose, such as `ScalingOut`.
                    type: string
                  member:
                    description: The member that this step changes.
                    type: string
                  startedAt:
                    description: Start time of the operation.
                    format: date-time
                    type: string
                  step:
                    description: The last step, such as `AddLearner`. It may not have
                      taken effect yet.
                    type: string
                required:
                - kind
                - startedAt
                - step
                type: object
              ready:
                description: Ready and requested members, such as `3/3`.
                type: string
              readyReplicas:
                default: 0
                description: Number of members that vote and serve.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Number of pods.
                format: int32
                type: integer
              revision:
                description: |-
                  The highest revision that any member has reported, including data that a backup has replaced
                  since: clients may have seen it.
                format: int64
                type: integer
              revisions:
                description: |-
                  Revisions at earlier times, if `autoCompaction` is based on time: the operator's own
                  compactions remove no newer history.
                items:
                  description: A revision and its time.
                  properties:
                    revision:
                      description: The revision.
                      format: int64
                      type: integer
                    time:
                      description: Time when it was the newest one, or when the cluster
                        was compacted to it.
                      format: date-time
                      type: string
                  required:
                  - revision
                  - time
                  type: object
                type: array
              rollout:
                description: Record of rollouts.
                properties:
                  failed:
                    description: The reverted change. It is not tried again until
                      the spec changes.
                    properties:
                      member:
                        description: Name of the member.
                        type: string
                      message:
                        description: Error of the member's pod.
                        type: string
                      template:
                        description: Hash of the template.
                        type: string
                    required:
                    - member
                    - message
                    - template
                    type: object
                  held:
                    description: |-
                      Hash of the template that members keep for now, because only a new operator version requests
                      another one.
                    type: string
                  operator:
                    description: Version of the operator that last reconciled the
                      cluster, and its default image for members.
                    type: string
                  restart:
                    description: |-
                      The last restart that was requested with `kubectl rollout restart` or
                      `kubectl metastore restart`.
                    properties:
                      pods:
                        description: UIDs of the pods that still have to restart.
                        items:
                          type: string
                        type: array
                      request:
                        description: |-
                          Value of the annotation `kubectl.kubernetes.io/restartedAt` in the pod template of the
                          StatefulSet.
                        type: string
                    type: object
                  template:
                    description: |-
                      Hash of the last pod template that all members ran. The ControllerRevision
                      `<cluster>-<hash>` contains the template.
                    type: string
                  usedApprovals:
                    description: |-
                      Values of the annotation `metastore.io/approve-rollout` that have approved a change, at
                      most 32. They approve no other one.
                    items:
                      type: string
                    type: array
                  wanted:
                    description: Hash of the template for the spec when the operator
                      last reconciled the cluster.
                    type: string
                type: object
              selectedBackup:
                description: Location of the backup that the last restore with `newest`
                  has found.
                type: string
              selector:
                description: Selector of the members' pods, for `/scale`.
                type: string
              strandedVolumes:
                description: Volumes of members that cannot run on their nodes, and
                  when the operator deletes them.
                items:
                  description: The volume of a member that cannot run on its node.
                  properties:
                    cause:
                      description: Why the member cannot run there.
                      enum:
                      - NodeDeleted
                      - NodeDown
                      - Excluded
                      - Misplaced
                      - PathMissing
                      type: string
                    claim:
                      description: Name of the volume's claim.
                      type: string
                    claimUid:
                      description: UID of the volume's claim.
                      type: string
                    deletionTime:
                      description: Earliest time at which the volume is deleted; absent
                        while it is kept.
                      format: date-time
                      type: string
                    ordinal:
                      description: Ordinal of the member's pod.
                      format: int32
                      type: integer
                    pausedAt:
                      description: Time since which the delay does not count, for
                        example because there is no quorum.
                      format: date-time
                      type: string
                    since:
                      description: Time from which the delay counts. It moves forward
                        by the time that does not count.
                      format: date-time
                      type: string
                  required:
                  - cause
                  - claim
                  - claimUid
                  - ordinal
                  - since
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - ordinal
                x-kubernetes-list-type: map
              survivor:
                description: |-
                  Ordinal of the member from which the cluster is being recovered. It is recorded before any
                  pod is stopped.
                format: int32
                type: integer
              taskHistory:
                description: |-
                  MetaStoreTasks that have run, at most 512. One that is created again with the same name and
                  spec is not run again.
                items:
                  description: |-
                    One run of a MetaStoreTask. It is recorded even after the task's object has been deleted, so
                    that the same task is not run twice.
                  properties:
                    finishedAt:
                      description: Time when it finished; absent while it runs, and
                        if it was deleted before.
                      format: date-time
                      type: string
                    kind:
                      description: Field of its spec that determines the operation,
                        such as `restore`.
                      type: string
                    name:
                      description: Name of the MetaStoreTask.
                      type: string
                    specHash:
                      description: Hash of this field's content.
                      type: string
                    startedAt:
                      description: Start time; absent if the task was rejected before.
                      format: date-time
                      type: string
                    succeeded:
                      description: Whether it succeeded; absent as `finishedAt`.
                      type: boolean
                    uid:
                      description: UID of the MetaStoreTask that was run. Another
                        one with this name and spec is not.
                      type: string
                  required:
                  - kind
                  - name
                  - specHash
                  - uid
                  type: object
                type: array
              tlsPending:
                description: |-
                  Whether the spec requests TLS and no member uses it yet. Until then `tls` can be corrected,
                  or disabled again.
                type: boolean
              updatedMembers:
                default: 0
                description: Number of members that run what the spec requests.
                format: int32
                type: integer
              version:
                description: Lowest version that a member runs.
                type: string
              volumes:
                description: |-
                  The volume of each member. It is recorded before an empty volume is used, so that no volume
                  is used twice.
                items:
                  description: The volume of a member.
                  properties:
                    founders:
                      description: Number of initial members, if this is one of them;
                        absent if it joined later.
                      format: int32
                      type: integer
                    id:
                      description: ID that the volume generated when it was empty.
                      type: string
                    ordinal:
                      description: Ordinal of the member's pod.
                      format: int32
                      type: integer
                  required:
                  - id
                  - ordinal
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - ordinal
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        title: MetaStoreCluster
        type: object
        x-kubernetes-validations:
        - message: 'the name may have 40 characters, begins with a letter and has
            no dot: members and services are named after it'
          rule: size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.version
          message: one minor version at a time, and no other major version
          rule: has(self.status) && has(self.status.ready) && !has(self.status.clusterId)
            && !has(self.status.volumes) || self.spec.version.split('.')[0] == oldSelf.spec.version.split('.')[0]
            && int(self.spec.version.split('.')[1]) - int(oldSelf.spec.version.split('.')[1])
            <= 1 && int(oldSelf.spec.version.split('.')[1]) - int(self.spec.version.split('.')[1])
            <= 1
        - fieldPath: .spec.clusterDomain
          message: 'the cluster domain cannot be changed: members know each other
            by names in it'
          rule: has(self.status) && has(self.status.ready) && !has(self.status.clusterId)
            && !has(self.status.volumes) || self.spec.clusterDomain == oldSelf.spec.clusterDomain
        - fieldPath: .spec.tls.enabled
          message: 'TLS cannot be turned off again: restore a backup into a new cluster'
          rule: has(self.status) && has(self.status.tlsPending) && self.status.tlsPending
            || self.spec.tls.enabled || !oldSelf.spec.tls.enabled
        - message: the source of certificates can change as soon as the members use
            TLS and status.certificateIssuer has the current one
          rule: has(self.status) && has(self.status.tlsPending) && self.status.tlsPending
            || !oldSelf.spec.tls.enabled || has(self.status) && has(self.status.certificateIssuer)
            || has(self.spec.tls.secrets) == has(oldSelf.spec.tls.secrets) && has(self.spec.tls.certManager)
            == has(oldSelf.spec.tls.certManager) && (!has(self.spec.tls.certManager)
            || self.spec.tls.certManager == oldSelf.spec.tls.certManager)
        - message: bootstrap can be removed as soon as status.clusterId exists
          rule: has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || has(self.status)
            && has(self.status.clusterId)
        - message: bootstrap belongs to the beginning of a cluster; restore a backup
            into a new one
          rule: '!has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || self.spec.bootstrap
            == oldSelf.spec.bootstrap || !has(self.status) || !has(self.status.clusterId)
            && !has(self.status.volumes)'
    served: true
    storage: false
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}

---
# Source: metastore-operator/templates/definitions.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: metastoreroles.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - metastore
    kind: MetaStoreRole
    plural: metastoreroles
    shortNames:
    - msr
    singular: metastorerole
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Permissions on the keys of a cluster of MetaStore.
        properties:
          spec:
            description: Permissions on keys, for the users with the role.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              permissions:
                description: Permissions that the role grants.
                items:
                  description: A permission on one key or on a range of keys.
                  properties:
                    grant:
                      description: The permitted operations.
                      enum:
                      - Read
                      - Write
                      - ReadWrite
                      type: string
                    key:
                      description: The key, or the first key of a range.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    prefix:
                      description: Prefix of all keys; all keys if it is empty.
                      maxLength: 1024
                      type: string
                    rangeEnd:
                      description: The first key after the range.
                      maxLength: 1024
                      minLength: 1
                      type: string
                  required:
                  - grant
                  type: object
                  x-kubernetes-validations:
                  - message: name a key or a prefix
                    rule: has(self.key) != has(self.prefix)
                  - message: rangeEnd belongs to a key
                    rule: '!has(self.rangeEnd) || has(self.key)'
                maxItems: 256
                type: array
            required:
            - clusterName
            type: object
          status:
            default:
              observedGeneration: -1
            description: Status of objects that have only conditions.
            properties:
              conditions:
                description: Conditions.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MetaStoreRole
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterName
          message: a role keeps its cluster
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status)
            && has(self.status.conditions) && self.status.conditions.exists(condition,
            condition.reason == 'ClusterMissing')
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: Permissions on the keys of a cluster of MetaStore.
        properties:
          spec:
            description: Permissions on keys, for the users with the role.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              permissions:
                description: Permissions that the role grants.
                items:
                  description: A permission on one key or on a range of keys.
                  properties:
                    grant:
                      description: The permitted operations.
                      enum:
                      - Read
                      - Write
                      - ReadWrite
                      type: string
                    key:
                      description: The key, or the first key of a range.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    prefix:
                      description: Prefix of all keys; all keys if it is empty.
                      maxLength: 1024
                      type: string
                    rangeEnd:
                      description: The first key after the range.
                      maxLength: 1024
                      minLength: 1
                      type: string
                  required:
                  - grant
                  type: object
                  x-kubernetes-validations:
                  - message: name a key or a prefix
                    rule: has(self.key) != has(self.prefix)
                  - message: rangeEnd belongs to a key
                    rule: '!has(self.rangeEnd) || has(self.key)'
                maxItems: 256
                type: array
            required:
            - clusterName
            type: object
          status:
            default:
              observedGeneration: -1
            description: Status of objects that have only conditions.
            properties:
              conditions:
                description: Conditions.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MetaStoreRole
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterName
          message: a role keeps its cluster
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status)
            && has(self.status.conditions) && self.status.conditions.exists(condition,
            condition.reason == 'ClusterMissing')
    served: true
    storage: false
    subresources:
      status: {}

---
# Source: metastore-operator/templates/definitions.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: metastoretasks.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - metastore
    kind: MetaStoreTask
    plural: metastoretasks
    shortNames:
    - mst
    singular: metastoretask
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Succeeded')].status
      name: Succeeded
      type: string
    - jsonPath: .status.conditions[?(@.type=='Succeeded')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A one-time operation on a cluster.
        properties:
          spec:
            description: A one-time operation on a cluster. The spec contains exactly
              one.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              compact:
                description: Compacts the history.
                properties:
                  keepRevisions:
                    description: Number of revisions to keep before the current one.
                    format: int64
                    minimum: 0
                    type: integer
                required:
                - keepRevisions
                type: object
              defragment:
                description: Defragments members one by one, the leader last.
                properties:
                  ordinals:
                    description: Their ordinals; all if empty.
                    items:
                      format: int32
                      maximum: 8
                      minimum: 0
                      type: integer
                    maxItems: 9
                    type: array
                type: object
              detachCopy:
                description: |-
                  Makes a cluster on copied volumes independent of the original: it gets new IDs and keys, and
                  the data of its first member.
                properties:
                  revisionBump:
                    default: 1000000000
                    description: |-
                      Number that is added to the revision, so that clients of the original with a cache read all
                      data again. 0 keeps the revision and the history.
                    format: int64
                    minimum: 0
                    type: integer
                type: object
              moveLeader:
                description: Transfers leadership to another member.
                properties:
                  ordinal:
                    description: Ordinal of the member.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                required:
                - ordinal
                type: object
              recoverQuorum:
                description: |-
                  Recovers the cluster from one survivor after most members are permanently lost. Writes that
                  the survivor has not received are lost.
                properties:
                  confirm:
                    description: UID of the cluster, so that no other cluster is recovered
                      by mistake.
                    maxLength: 64
                    minLength: 1
                    type: string
                  dryRun:
                    default: false
                    description: Only report what would be done and lost.
                    type: boolean
                  revisionBump:
                    description: |-
                      Number that is added to the revision, so that clients with a cache read all data again. 0
                      keeps the revision and the history. The default is 1000000000 for a store of Kubernetes, and
                      0 for others.
                    format: int64
                    maximum: 1000000000000
                    minimum: 0
                    type: integer
                  survivor:
                    description: Ordinal of the member whose data is used from now
                      on.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                required:
                - confirm
                - survivor
                type: object
              replaceMember:
                description: 'Replaces a member: it gets an empty volume and joins
                  again.'
                properties:
                  fenced:
                    default: false
                    description: |-
                      Whether the member's node is known to be shut down. Its current pod is then deleted without
                      confirmation by the node.
                    type: boolean
                  ordinal:
                    description: Ordinal of the member.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                required:
                - ordinal
                type: object
              restore:
                description: Replaces the data of the whole cluster with a backup.
                  The cluster is unavailable meanwhile.
                properties:
                  confirm:
                    description: UID of the cluster, so that no other cluster is restored
                      by mistake.
                    maxLength: 64
                    minLength: 1
                    type: string
                  source:
                    description: The backup.
                    properties:
                      azure:
                        description: A file in a container of Azure Blob Storage.
                          `path` names the file.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            type: string
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `accountKey`, an access key of
                              the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global
                              Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      backupName:
                        description: Name of a MetaStoreBackup.
                        maxLength: 253
                        minLength: 1
                        type: string
                      claim:
                        description: A file in a PersistentVolumeClaim. `path` names
                          the file.
                        properties:
                          name:
                            description: Name of the claim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                                part == ''..'')'
                        required:
                        - name
                        type: object
                      gcs:
                        description: A file in a bucket of Google Cloud Storage. `path`
                          names the file.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `serviceAccountKey`, the JSON
                              file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      newest:
                        description: |-
                          Restores the newest backup of a cluster, even if all objects of Kubernetes are lost. `path`
                          then names the directory in which its backups were written.
                        properties:
                          before:
                            description: Ignores backups that were taken after this
                              time, or after `until.time`.
                            format: date-time
                            type: string
                          clusterName:
                            description: Name of the cluster that was backed up.
                            maxLength: 40
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the cluster that was backed
                              up; that of this object if absent.
                            maxLength: 63
                            minLength: 1
                            type: string
                        required:
                        - clusterName
                        type: object
                      revisionBump:
                        default: 1000000000
                        description: |-
                          Number that is added to the revision, so that clients with a cache notice the restore. It is
                          added to the backup's revision, or to the cluster's newest one if that is known and higher.
                          0 for none.
                        format: int64
                        minimum: 0
                        type: integer
                      s3:
                        description: 'A file in a bucket: a backup of MetaStore or
                          a snapshot of etcd. `path` names the file.'
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                          caSecretName:
                            description: 'Secret with `ca.crt`: CA certificates that
                              are trusted in addition to the public ones.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          credentialsSecretName:
                            description: |-
                              Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                              them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                              `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the service, unless it is that of
                              Amazon.
                            maxLength: 512
                            minLength: 1
                            type: string
                          kmsKeyId:
                            description: ID or ARN of the key for `aws:kms`; the account's
                              default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret
                              or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default
                              if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          virtualHostedStyle:
                            default: false
                            description: |-
                              Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                              not contain the bucket in either case.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                        - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                            && self.serverSideEncryption == ''aws:kms'')'
                      until:
                        description: |-
                          Also restores the archived changes since the backup, up to this point in time; `{}` for all
                          changes. None if absent.
                        properties:
                          revision:
                            description: Restores the changes up to and including
                              this revision.
                            format: int64
                            minimum: 1
                            type: integer
                          time:
                            description: Restores the changes that were received by
                              this time.
                            format: date-time
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: name a time or a revision
                          rule: '!has(self.time) || !has(self.revision)'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one backup: backupName, s3, gcs, azure or claim'
                      rule: '[has(self.backupName), has(self.s3), has(self.gcs), has(self.azure),
                        has(self.claim)].filter(named, named).size() == 1'
                    - message: 'newest searches a location: name s3, gcs, azure or
                        claim instead of backupName'
                      rule: '!has(self.newest) || !has(self.backupName)'
                    - message: 'newest finds a backup by its time: name until.time
                        instead of until.revision, or the file of a backup'
                      rule: '!has(self.newest) || !has(self.until) || !has(self.until.revision)'
                required:
                - confirm
                - source
                type: object
              ttlSecondsAfterFinished:
                default: 604800
                description: Seconds after which the finished task is deleted.
                format: int64
                minimum: 0
                type: integer
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a task is done once; create another one
              rule: self == oldSelf
            - message: name one of defragment, compact, moveLeader, replaceMember,
                restore, recoverQuorum, detachCopy
              rule: '[has(self.defragment), has(self.compact), has(self.moveLeader),
                has(self.replaceMember), has(self.restore), has(self.recoverQuorum),
                has(self.detachCopy)].filter(named, named).size() == 1'
          status:
            default:
              observedGeneration: -1
            description: Result of a task.
            properties:
              conditions:
                description: 'Conditions: `Succeeded`, `Ready`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              fencedPod:
                description: |-
                  UID of the pod whose node is shut down according to `fenced`: the pod at the start of the
                  task. Later pods are not deleted without confirmation by their nodes.
                type: string
              finishedAt:
                description: Time when it finished.
                format: date-time
                type: string
              memberId:
                description: |-
                  ID of the member to replace, 16 hexadecimal digits. The new member has another ID and is not
                  replaced again.
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              recovery:
                description: What a recovery continues from, and what it may lose.
                properties:
                  behind:
                    description: |-
                      Number of log entries that another member has and the survivor lacks; absent unless the logs
                      of all members that may have data are known.
                    format: int64
                    type: integer
                  keptClaims:
                    description: Claims of other members that still have data. They
                      remain until you delete them.
                    items:
                      type: string
                    type: array
                  quorumLostAt:
                    description: Time when the operator first found no quorum.
                    format: date-time
                    type: string
                  revision:
                    description: Its newest revision; absent if it did not respond.
                    format: int64
                    type: integer
                  survivor:
                    description: Name of the surviving member.
                    type: string
                required:
                - survivor
                type: object
              revision:
                description: Revision to compact to, as determined at the start.
                format: int64
                type: integer
              startedAt:
                description: Start time.
                format: date-time
                type: string
            type: object
        required:
        - spec
        title: MetaStoreTask
        type: object
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Succeeded')].status
      name: Succeeded
      type: string
    - jsonPath: .status.conditions[?(@.type=='Succeeded')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: A one-time operation on a cluster.
        properties:
          spec:
            description: A one-time operation on a cluster. The spec contains exactly
              one.
            properties:
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              compact:
                description: Compacts the history.
                properties:
                  keepRevisions:
                    description: Number of revisions to keep before the current one.
                    format: int64
                    minimum: 0
                    type: integer
                required:
                - keepRevisions
                type: object
              defragment:
                description: Defragments members one by one, the leader last.
                properties:
                  ordinals:
                    description: Their ordinals; all if empty.
                    items:
                      format: int32
                      maximum: 8
                      minimum: 0
                      type: integer
                    maxItems: 9
                    type: array
                type: object
              detachCopy:
                description: |-
                  Makes a cluster on copied volumes independent of the original: it gets new IDs and keys, and
                  the data of its first member.
                properties:
                  revisionBump:
                    default: 1000000000
                    description: |-
                      Number that is added to the revision, so that clients of the original with a cache read all
                      data again. 0 keeps the revision and the history.
                    format: int64
                    minimum: 0
                    type: integer
                type: object
              moveLeader:
                description: Transfers leadership to another member.
                properties:
                  ordinal:
                    description: Ordinal of the member.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                required:
                - ordinal
                type: object
              recoverQuorum:
                description: |-
                  Recovers the cluster from one survivor after most members are permanently lost. Writes that
                  the survivor has not received are lost.
                properties:
                  confirm:
                    description: UID of the cluster, so that no other cluster is recovered
                      by mistake.
                    maxLength: 64
                    minLength: 1
                    type: string
                  dryRun:
                    default: false
                    description: Only report what would be done and lost.
                    type: boolean
                  revisionBump:
                    description: |-
                      Number that is added to the revision, so that clients with a cache read all data again. 0
                      keeps the revision and the history. The default is 1000000000 for a store of Kubernetes, and
                      0 for others.
                    format: int64
                    maximum: 1000000000000
                    minimum: 0
                    type: integer
                  survivor:
                    description: Ordinal of the member whose data is used from now
                      on.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                required:
                - confirm
                - survivor
                type: object
              replaceMember:
                description: 'Replaces a member: it gets an empty volume and joins
                  again.'
                properties:
                  fenced:
                    default: false
                    description: |-
                      Whether the member's node is known to be shut down. Its current pod is then deleted without
                      confirmation by the node.
                    type: boolean
                  ordinal:
                    description: Ordinal of the member.
                    format: int32
                    maximum: 8
                    minimum: 0
                    type: integer
                required:
                - ordinal
                type: object
              restore:
                description: Replaces the data of the whole cluster with a backup.
                  The cluster is unavailable meanwhile.
                properties:
                  confirm:
                    description: UID of the cluster, so that no other cluster is restored
                      by mistake.
                    maxLength: 64
                    minLength: 1
                    type: string
                  source:
                    description: The backup.
                    properties:
                      azure:
                        description: A file in a container of Azure Blob Storage.
                          `path` names the file.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            type: string
                          container:
                            description: Name of the container.
                            maxLength: 63
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `accountKey`, an access key of
                              the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global
                              Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      backupName:
                        description: Name of a MetaStoreBackup.
                        maxLength: 253
                        minLength: 1
                        type: string
                      claim:
                        description: A file in a PersistentVolumeClaim. `path` names
                          the file.
                        properties:
                          name:
                            description: Name of the claim.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part,
                                part == ''..'')'
                        required:
                        - name
                        type: object
                      gcs:
                        description: A file in a bucket of Google Cloud Storage. `path`
                          names the file.
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                          credentialsSecretName:
                            description: Secret with `serviceAccountKey`, the JSON
                              file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      newest:
                        description: |-
                          Restores the newest backup of a cluster, even if all objects of Kubernetes are lost. `path`
                          then names the directory in which its backups were written.
                        properties:
                          before:
                            description: Ignores backups that were taken after this
                              time, or after `until.time`.
                            format: date-time
                            type: string
                          clusterName:
                            description: Name of the cluster that was backed up.
                            maxLength: 40
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the cluster that was backed
                              up; that of this object if absent.
                            maxLength: 63
                            minLength: 1
                            type: string
                        required:
                        - clusterName
                        type: object
                      revisionBump:
                        default: 1000000000
                        description: |-
                          Number that is added to the revision, so that clients with a cache notice the restore. It is
                          added to the backup's revision, or to the cluster's newest one if that is known and higher.
                          0 for none.
                        format: int64
                        minimum: 0
                        type: integer
                      s3:
                        description: 'A file in a bucket: a backup of MetaStore or
                          a snapshot of etcd. `path` names the file.'
                        properties:
                          bucket:
                            description: Name of the bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                          caSecretName:
                            description: 'Secret with `ca.crt`: CA certificates that
                              are trusted in addition to the public ones.'
                            maxLength: 253
                            minLength: 1
                            type: string
                          credentialsSecretName:
                            description: |-
                              Secret with `accessKeyId` and `secretAccessKey`, or with variables as other tools write
                              them: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`,
                              `AWS_REGION`, `HTTPS_PROXY` and `NO_PROXY`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the service, unless it is that of
                              Amazon.
                            maxLength: 512
                            minLength: 1
                            type: string
                          kmsKeyId:
                            description: ID or ARN of the key for `aws:kms`; the account's
                              default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ""
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret
                              or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default
                              if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods
                              use to access the file, instead of a key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          virtualHostedStyle:
                            default: false
                            description: |-
                              Whether the service expects the bucket in the host name instead of the path. `endpoint` does
                              not contain the bucket in either case.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: name credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                        - message: 'kmsKeyId belongs to serverSideEncryption: aws:kms'
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption)
                            && self.serverSideEncryption == ''aws:kms'')'
                      until:
                        description: |-
                          Also restores the archived changes since the backup, up to this point in time; `{}` for all
                          changes. None if absent.
                        properties:
                          revision:
                            description: Restores the changes up to and including
                              this revision.
                            format: int64
                            minimum: 1
                            type: integer
                          time:
                            description: Restores the changes that were received by
                              this time.
                            format: date-time
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: name a time or a revision
                          rule: '!has(self.time) || !has(self.revision)'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one backup: backupName, s3, gcs, azure or claim'
                      rule: '[has(self.backupName), has(self.s3), has(self.gcs), has(self.azure),
                        has(self.claim)].filter(named, named).size() == 1'
                    - message: 'newest searches a location: name s3, gcs, azure or
                        claim instead of backupName'
                      rule: '!has(self.newest) || !has(self.backupName)'
                    - message: 'newest finds a backup by its time: name until.time
                        instead of until.revision, or the file of a backup'
                      rule: '!has(self.newest) || !has(self.until) || !has(self.until.revision)'
                required:
                - confirm
                - source
                type: object
              ttlSecondsAfterFinished:
                default: 604800
                description: Seconds after which the finished task is deleted.
                format: int64
                minimum: 0
                type: integer
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a task is done once; create another one
              rule: self == oldSelf
            - message: name one of defragment, compact, moveLeader, replaceMember,
                restore, recoverQuorum, detachCopy
              rule: '[has(self.defragment), has(self.compact), has(self.moveLeader),
                has(self.replaceMember), has(self.restore), has(self.recoverQuorum),
                has(self.detachCopy)].filter(named, named).size() == 1'
          status:
            default:
              observedGeneration: -1
            description: Result of a task.
            properties:
              conditions:
                description: 'Conditions: `Succeeded`, `Ready`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              fencedPod:
                description: |-
                  UID of the pod whose node is shut down according to `fenced`: the pod at the start of the
                  task. Later pods are not deleted without confirmation by their nodes.
                type: string
              finishedAt:
                description: Time when it finished.
                format: date-time
                type: string
              memberId:
                description: |-
                  ID of the member to replace, 16 hexadecimal digits. The new member has another ID and is not
                  replaced again.
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              recovery:
                description: What a recovery continues from, and what it may lose.
                properties:
                  behind:
                    description: |-
                      Number of log entries that another member has and the survivor lacks; absent unless the logs
                      of all members that may have data are known.
                    format: int64
                    type: integer
                  keptClaims:
                    description: Claims of other members that still have data. They
                      remain until you delete them.
                    items:
                      type: string
                    type: array
                  quorumLostAt:
                    description: Time when the operator first found no quorum.
                    format: date-time
                    type: string
                  revision:
                    description: Its newest revision; absent if it did not respond.
                    format: int64
                    type: integer
                  survivor:
                    description: Name of the surviving member.
                    type: string
                required:
                - survivor
                type: object
              revision:
                description: Revision to compact to, as determined at the start.
                format: int64
                type: integer
              startedAt:
                description: Start time.
                format: date-time
                type: string
            type: object
        required:
        - spec
        title: MetaStoreTask
        type: object
    served: true
    storage: false
    subresources:
      status: {}

---
# Source: metastore-operator/templates/definitions.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: metastoreusers.metastore.io
spec:
  group: metastore.io
  names:
    categories:
    - metastore
    kind: MetaStoreUser
    plural: metastoreusers
    shortNames:
    - msu
    singular: metastoreuser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A user of a cluster of MetaStore.
        properties:
          spec:
            description: A user of a cluster.
            properties:
              certificateSecretName:
                description: |-
                  Secret in which the operator stores a client certificate for the user: `tls.crt`, `tls.key`
                  and `ca.crt`. It renews the certificate automatically, and the Secret is deleted with the
                  user. An existing Secret is not changed.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: not a name for a Secret, such as orders-ann
                  rule: self.matches('^[a-z0-9]+(([.]|-+)[a-z0-9]+)*$')
              certificateSecretNamespace:
                description: |-
                  Namespace of that Secret; the user's own if absent. In another namespace the Secret must
                  exist, with the annotation `metastore.io/certificate-of: <namespace>/<name>` of this object.
                  When this object is deleted, the operator removes the certificate from the Secret.
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: not a name of a namespace, such as billing
                  rule: self.matches('^[a-z0-9]+(-+[a-z0-9]+)*$')
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              passwordSecret:
                description: |-
                  The password; if absent, the user authenticates with a certificate whose common name is the
                  user's.
                properties:
                  key:
                    default: password
                    description: The key in the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    description: Name of the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              roles:
                description: Names of the user's MetaStoreRoles.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              userName:
                description: Name of the user in the cluster; the object's name if
                  absent. It cannot be changed later.
                maxLength: 253
                minLength: 1
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a user keeps its name
              rule: has(self.userName) == has(oldSelf.userName) && (!has(self.userName)
                || self.userName == oldSelf.userName)
            - message: certificateSecretNamespace belongs to certificateSecretName
              rule: '!has(self.certificateSecretNamespace) || has(self.certificateSecretName)'
          status:
            default:
              observedGeneration: -1
            description: Status of objects that have only conditions.
            properties:
              conditions:
                description: Conditions.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MetaStoreUser
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterName
          message: a user keeps its cluster
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status)
            && has(self.status.conditions) && self.status.conditions.exists(condition,
            condition.reason == 'ClusterMissing')
    served: true
    storage: true
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: A user of a cluster of MetaStore.
        properties:
          spec:
            description: A user of a cluster.
            properties:
              certificateSecretName:
                description: |-
                  Secret in which the operator stores a client certificate for the user: `tls.crt`, `tls.key`
                  and `ca.crt`. It renews the certificate automatically, and the Secret is deleted with the
                  user. An existing Secret is not changed.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: not a name for a Secret, such as orders-ann
                  rule: self.matches('^[a-z0-9]+(([.]|-+)[a-z0-9]+)*$')
              certificateSecretNamespace:
                description: |-
                  Namespace of that Secret; the user's own if absent. In another namespace the Secret must
                  exist, with the annotation `metastore.io/certificate-of: <namespace>/<name>` of this object.
                  When this object is deleted, the operator removes the certificate from the Secret.
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: not a name of a namespace, such as billing
                  rule: self.matches('^[a-z0-9]+(-+[a-z0-9]+)*$')
              clusterName:
                description: The cluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              passwordSecret:
                description: |-
                  The password; if absent, the user authenticates with a certificate whose common name is the
                  user's.
                properties:
                  key:
                    default: password
                    description: The key in the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    description: Name of the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              roles:
                description: Names of the user's MetaStoreRoles.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              userName:
                description: Name of the user in the cluster; the object's name if
                  absent. It cannot be changed later.
                maxLength: 253
                minLength: 1
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a user keeps its name
              rule: has(self.userName) == has(oldSelf.userName) && (!has(self.userName)
                || self.userName == oldSelf.userName)
            - message: certificateSecretNamespace belongs to certificateSecretName
              rule: '!has(self.certificateSecretNamespace) || has(self.certificateSecretName)'
          status:
            default:
              observedGeneration: -1
            description: Status of objects that have only conditions.
            properties:
              conditions:
                description: Conditions.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MetaStoreUser
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterName
          message: a user keeps its cluster
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status)
            && has(self.status.conditions) && self.status.conditions.exists(condition,
            condition.reason == 'ClusterMissing')
    served: true
    storage: false
    subresources:
      status: {}

---
# Source: metastore-operator/templates/people.yaml
# Tasks can replace the data of a cluster, so creating them needs the role admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: default-metastore-operator-admin
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [metastore.io]
    resources: ["metastoretasks"]
    verbs: ["create","update","patch","delete","deletecollection"]

---
# Source: metastore-operator/templates/people.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: default-metastore-operator-edit
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [metastore.io]
    resources: ["metastoreclusters","metastorebackups","metastorebackupschedules","metastoreusers","metastoreroles","metastoreclusters/scale"]
    verbs: ["create","update","patch","delete","deletecollection"]

---
# Source: metastore-operator/templates/people.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: default-metastore-operator-view
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [metastore.io]
    resources: ["metastoreclusters","metastorebackups","metastorebackupschedules","metastoreusers","metastoreroles","metastoretasks","metastoreclusters/scale"]
    verbs: ["get","list","watch"]

---
# Source: metastore-operator/templates/rights.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: metastore-operator
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
rules:
  - apiGroups: [metastore.io]
    resources: [metastoreclusters]
    verbs: [get, list, watch]
  - apiGroups: [metastore.io]
    resources: [metastoreclusters/status]
    verbs: [update]
  - apiGroups: [metastore.io]
    resources: [metastoreusers, metastoreroles]
    verbs: [get, list, watch]
  - apiGroups: [metastore.io]
    resources: [metastoreusers/status, metastoreroles/status]
    verbs: [patch]
  - apiGroups: [metastore.io]
    resources: [metastorebackups]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [metastore.io]
    resources: [metastorebackupschedules]
    verbs: [get, list, watch]
  - apiGroups: [metastore.io]
    resources: [metastorebackups/status, metastorebackupschedules/status]
    verbs: [update]
  # A Job that archives changes is replaced when the members' certificates get another issuer.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get, create, delete]
  - apiGroups: [metastore.io]
    resources: [metastoretasks]
    verbs: [get, list, watch, delete]
  - apiGroups: [metastore.io]
    resources: [metastoretasks/status]
    verbs: [update]
  # The StatefulSet is deleted without its pods and recreated after its volumes were expanded.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # The operator creates one pod itself, to recover a cluster from one member. The StatefulSet creates all others.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # The log of a migration pod contains its progress.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, serviceaccounts]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  # Other objects are deleted when the spec no longer requests them.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors, prometheusrules]
    verbs: [get, create, patch, delete]
  # Those of a former issuer are deleted.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
  # This lease names the operator that manages a namespace. A creation cannot be limited to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [operator.metastore.io]
    verbs: [get, list, watch, update]

---
# Source: metastore-operator/templates/rights.yaml
# The lease that selects the active operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: metastore-operator-lease
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]

---
# Source: metastore-operator/templates/rights.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: metastore-operator
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: metastore-operator
subjects:
  - kind: ServiceAccount
    name: metastore-operator

---
# Source: metastore-operator/templates/rights.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: metastore-operator-lease
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: metastore-operator-lease
subjects:
  - kind: ServiceAccount
    name: metastore-operator

---
# Source: metastore-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: metastore-operator
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: metastore-operator
      app.kubernetes.io/instance: metastore-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: metastore-operator
        app.kubernetes.io/instance: metastore-operator
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: metastore-operator-0.1.0
    spec:
      serviceAccountName: metastore-operator
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: operator
          image: metastore-operator:0.1.0
          imagePullPolicy: IfNotPresent
          command: [metastore-operator]
          args:
            - --member-image=metastore
            - --concurrency=8
            - --log=info
            - --lease-name=metastore-operator
            - --namespace=$(POD_NAMESPACE)
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          ports:
            - { name: metrics, containerPort: 8080 }
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 20
          readinessProbe:
            httpGet: { path: /healthz, port: metrics }
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }

---
# Source: metastore-operator/templates/protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: default-metastore-operator-cluster-deletion
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
  annotations: { helm.sh/resource-policy: keep }
spec:
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - { apiGroups: [metastore.io], apiVersions: ["*"], resources: [metastoreclusters], operations: [DELETE], scope: "*" }
      - { apiGroups: [metastore.io], apiVersions: ["*"], resources: [metastoreclusters/status], operations: [UPDATE], scope: "*" }
  matchConditions:
    - name: deletion-or-probe
      expression: >-
        request.operation == 'DELETE' ||
        request.dryRun && has(request.options.fieldManager) && request.options.fieldManager == 'probe-cluster-deletion'
  validations:
    - expression: "!has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection"
      messageExpression: >-
        'the MetaStoreCluster ' + oldObject.metadata.name + ' has deletionProtection: set spec.deletionProtection to false first'
      reason: Forbidden

---
# Source: metastore-operator/templates/protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: default-metastore-operator-namespace-deletion
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
  annotations: { helm.sh/resource-policy: keep }
spec:
  # Otherwise no namespace could be deleted without the CRD.
  failurePolicy: Ignore
  paramKind: { apiVersion: metastore.io/v1alpha1, kind: MetaStoreCluster }
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], resources: [namespaces], operations: [DELETE], scope: "*" }
      - { apiGroups: [metastore.io], apiVersions: ["*"], resources: [metastoreclusters/status], operations: [UPDATE], scope: "*" }
  matchConditions:
    - name: deletion-or-probe
      expression: >-
        request.operation == 'DELETE' ||
        request.dryRun && has(request.options.fieldManager) && request.options.fieldManager == 'probe-namespace-deletion'
  validations:
    - expression: "!has(params.spec.deletionProtection) || !params.spec.deletionProtection"
      messageExpression: >-
        'the MetaStoreCluster ' + params.metadata.name + ' has deletionProtection: set spec.deletionProtection to false first'
      reason: Forbidden

---
# Source: metastore-operator/templates/protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: default-metastore-operator-cluster-deletion
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
  annotations: { helm.sh/resource-policy: keep }
spec:
  policyName: default-metastore-operator-cluster-deletion
  validationActions: [Deny]

---
# Source: metastore-operator/templates/protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: default-metastore-operator-namespace-deletion
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: metastore-operator-0.1.0
  annotations: { helm.sh/resource-policy: keep }
spec:
  policyName: default-metastore-operator-namespace-deletion
  validationActions: [Deny]
  # All clusters in the namespace of the request.
  paramRef: { selector: {}, parameterNotFoundAction: Allow }
