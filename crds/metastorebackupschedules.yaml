# Generated from operator/crd by `make crds`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
                    maximum: 60.0
                    minimum: 1.0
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
                            description: Secret with `accountKey`, an access key of the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                            default: ''
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part, part == ''..'')'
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
                            description: Secret with `serviceAccountKey`, the JSON file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                            description: 'Secret with `ca.crt`: CA certificates that are trusted in addition to the public ones.'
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
                            description: ID or ARN of the key for `aws:kms`; the account's default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption) && self.serverSideEncryption == ''aws:kms'')'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one place: s3, gcs, azure or claim'
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named, named).size() == 1'
                  retention:
                    default:
                      count: 14
                    description: How long they are retained.
                    properties:
                      count:
                        default: 14
                        description: Number of the newest successful backups to retain.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      daily:
                        description: |-
                          Number of days for which the last backup is also retained, in UTC; days without a backup do
                          not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      days:
                        description: Maximum age of a backup in days. Older ones are deleted in any case.
                        format: int32
                        maximum: 3650.0
                        minimum: 1.0
                        type: integer
                      hourly:
                        description: |-
                          Number of hours for which the last backup is also retained, in UTC; hours without a backup
                          do not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      monthly:
                        description: |-
                          Number of months for which the last backup is also retained, in UTC; months without a backup
                          do not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      weekly:
                        description: |-
                          Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                          weeks without a backup do not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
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
                        description: Secret with `accountKey`, an access key of the account.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the account, unless it is in the global Azure.
                        maxLength: 512
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory or file in the container.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                        default: ''
                        description: Directory or file in its volume.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: a path within the volume, without ..
                          rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part, part == ''..'')'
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
                        description: Secret with `serviceAccountKey`, the JSON file of a service account's key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                        description: 'Secret with `ca.crt`: CA certificates that are trusted in addition to the public ones.'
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
                        description: ID or ARN of the key for `aws:kms`; the account's default key for S3 if absent.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      region:
                        description: Region of the bucket; that in the Secret or `us-east-1` if absent.
                        maxLength: 64
                        minLength: 1
                        type: string
                      serverSideEncryption:
                        description: Server-side encryption; the bucket's default if absent.
                        enum:
                        - AES256
                        - aws:kms
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                      rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption) && self.serverSideEncryption == ''aws:kms'')'
                type: object
                x-kubernetes-validations:
                - message: 'name one place: s3, gcs, azure or claim'
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named, named).size() == 1'
              retention:
                default:
                  count: 14
                description: How long they are retained.
                properties:
                  count:
                    default: 14
                    description: Number of the newest successful backups to retain.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  daily:
                    description: |-
                      Number of days for which the last backup is also retained, in UTC; days without a backup do
                      not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  days:
                    description: Maximum age of a backup in days. Older ones are deleted in any case.
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    type: integer
                  hourly:
                    description: |-
                      Number of hours for which the last backup is also retained, in UTC; hours without a backup
                      do not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  monthly:
                    description: |-
                      Number of months for which the last backup is also retained, in UTC; months without a backup
                      do not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  weekly:
                    description: |-
                      Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                      weeks without a backup do not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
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
                description: Whether each backup is restored into a temporary member, to compare the hashes.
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
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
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
        - message: 'the name may have 52 characters: names of backups are made from it'
          rule: size(self.metadata.name) <= 52
        - fieldPath: .spec.clusterName
          message: a schedule keeps its cluster; create another one
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status) && has(self.status.conditions) && self.status.conditions.exists(condition, condition.reason == 'ClusterMissing')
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
                    maximum: 60.0
                    minimum: 1.0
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
                            description: Secret with `accountKey`, an access key of the account.
                            maxLength: 253
                            minLength: 1
                            type: string
                          endpoint:
                            description: URL of the account, unless it is in the global Azure.
                            maxLength: 512
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory or file in the container.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                            default: ''
                            description: Directory or file in its volume.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: a path within the volume, without ..
                              rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part, part == ''..'')'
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
                            description: Secret with `serviceAccountKey`, the JSON file of a service account's key.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                            description: 'Secret with `ca.crt`: CA certificates that are trusted in addition to the public ones.'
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
                            description: ID or ARN of the key for `aws:kms`; the account's default key for S3 if absent.
                            maxLength: 2048
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory or file in the bucket.
                            maxLength: 1024
                            type: string
                          region:
                            description: Region of the bucket; that in the Secret or `us-east-1` if absent.
                            maxLength: 64
                            minLength: 1
                            type: string
                          serverSideEncryption:
                            description: Server-side encryption; the bucket's default if absent.
                            enum:
                            - AES256
                            - aws:kms
                            type: string
                          serviceAccountName:
                            description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                          rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption) && self.serverSideEncryption == ''aws:kms'')'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one place: s3, gcs, azure or claim'
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named, named).size() == 1'
                  retention:
                    default:
                      count: 14
                    description: How long they are retained.
                    properties:
                      count:
                        default: 14
                        description: Number of the newest successful backups to retain.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      daily:
                        description: |-
                          Number of days for which the last backup is also retained, in UTC; days without a backup do
                          not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      days:
                        description: Maximum age of a backup in days. Older ones are deleted in any case.
                        format: int32
                        maximum: 3650.0
                        minimum: 1.0
                        type: integer
                      hourly:
                        description: |-
                          Number of hours for which the last backup is also retained, in UTC; hours without a backup
                          do not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      monthly:
                        description: |-
                          Number of months for which the last backup is also retained, in UTC; months without a backup
                          do not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      weekly:
                        description: |-
                          Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                          weeks without a backup do not count.
                        format: int32
                        maximum: 1000.0
                        minimum: 1.0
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
                        description: Secret with `accountKey`, an access key of the account.
                        maxLength: 253
                        minLength: 1
                        type: string
                      endpoint:
                        description: URL of the account, unless it is in the global Azure.
                        maxLength: 512
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory or file in the container.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                        default: ''
                        description: Directory or file in its volume.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: a path within the volume, without ..
                          rule: '!self.startsWith(''/'') && !self.split(''/'').exists(part, part == ''..'')'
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
                        description: Secret with `serviceAccountKey`, the JSON file of a service account's key.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                        description: 'Secret with `ca.crt`: CA certificates that are trusted in addition to the public ones.'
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
                        description: ID or ARN of the key for `aws:kms`; the account's default key for S3 if absent.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory or file in the bucket.
                        maxLength: 1024
                        type: string
                      region:
                        description: Region of the bucket; that in the Secret or `us-east-1` if absent.
                        maxLength: 64
                        minLength: 1
                        type: string
                      serverSideEncryption:
                        description: Server-side encryption; the bucket's default if absent.
                        enum:
                        - AES256
                        - aws:kms
                        type: string
                      serviceAccountName:
                        description: ServiceAccount whose cloud identity the pods use to access the file, instead of a key.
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
                      rule: '!has(self.kmsKeyId) || (has(self.serverSideEncryption) && self.serverSideEncryption == ''aws:kms'')'
                type: object
                x-kubernetes-validations:
                - message: 'name one place: s3, gcs, azure or claim'
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named, named).size() == 1'
              retention:
                default:
                  count: 14
                description: How long they are retained.
                properties:
                  count:
                    default: 14
                    description: Number of the newest successful backups to retain.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  daily:
                    description: |-
                      Number of days for which the last backup is also retained, in UTC; days without a backup do
                      not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  days:
                    description: Maximum age of a backup in days. Older ones are deleted in any case.
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    type: integer
                  hourly:
                    description: |-
                      Number of hours for which the last backup is also retained, in UTC; hours without a backup
                      do not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  monthly:
                    description: |-
                      Number of months for which the last backup is also retained, in UTC; months without a backup
                      do not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  weekly:
                    description: |-
                      Number of weeks, starting on Monday, for which the last backup is also retained, in UTC;
                      weeks without a backup do not count.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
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
                description: Whether each backup is restored into a temporary member, to compare the hashes.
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
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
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
        - message: 'the name may have 52 characters: names of backups are made from it'
          rule: size(self.metadata.name) <= 52
        - fieldPath: .spec.clusterName
          message: a schedule keeps its cluster; create another one
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status) && has(self.status.conditions) && self.status.conditions.exists(condition, condition.reason == 'ClusterMissing')
    served: true
    storage: false
    subresources:
      status: {}
