# Generated from operator/crd by `make crds`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
            description: A one-time operation on a cluster. The spec contains exactly one.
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
                    minimum: 0.0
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
                      maximum: 8.0
                      minimum: 0.0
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
                    minimum: 0.0
                    type: integer
                type: object
              moveLeader:
                description: Transfers leadership to another member.
                properties:
                  ordinal:
                    description: Ordinal of the member.
                    format: int32
                    maximum: 8.0
                    minimum: 0.0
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
                    description: UID of the cluster, so that no other cluster is recovered by mistake.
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
                    maximum: 1000000000000.0
                    minimum: 0.0
                    type: integer
                  survivor:
                    description: Ordinal of the member whose data is used from now on.
                    format: int32
                    maximum: 8.0
                    minimum: 0.0
                    type: integer
                required:
                - confirm
                - survivor
                type: object
              replaceMember:
                description: 'Replaces a member: it gets an empty volume and joins again.'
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
                    maximum: 8.0
                    minimum: 0.0
                    type: integer
                required:
                - ordinal
                type: object
              restore:
                description: Replaces the data of the whole cluster with a backup. The cluster is unavailable meanwhile.
                properties:
                  confirm:
                    description: UID of the cluster, so that no other cluster is restored by mistake.
                    maxLength: 64
                    minLength: 1
                    type: string
                  source:
                    description: The backup.
                    properties:
                      azure:
                        description: A file in a container of Azure Blob Storage. `path` names the file.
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
                      backupName:
                        description: Name of a MetaStoreBackup.
                        maxLength: 253
                        minLength: 1
                        type: string
                      claim:
                        description: A file in a PersistentVolumeClaim. `path` names the file.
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
                        description: A file in a bucket of Google Cloud Storage. `path` names the file.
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
                      newest:
                        description: |-
                          Restores the newest backup of a cluster, even if all objects of Kubernetes are lost. `path`
                          then names the directory in which its backups were written.
                        properties:
                          before:
                            description: Ignores backups that were taken after this time, or after `until.time`.
                            format: date-time
                            type: string
                          clusterName:
                            description: Name of the cluster that was backed up.
                            maxLength: 40
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the cluster that was backed up; that of this object if absent.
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
                        minimum: 0.0
                        type: integer
                      s3:
                        description: 'A file in a bucket: a backup of MetaStore or a snapshot of etcd. `path` names the file.'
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
                      until:
                        description: |-
                          Also restores the archived changes since the backup, up to this point in time; `{}` for all
                          changes. None if absent.
                        properties:
                          revision:
                            description: Restores the changes up to and including this revision.
                            format: int64
                            minimum: 1.0
                            type: integer
                          time:
                            description: Restores the changes that were received by this time.
                            format: date-time
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: name a time or a revision
                          rule: '!has(self.time) || !has(self.revision)'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one backup: backupName, s3, gcs, azure or claim'
                      rule: '[has(self.backupName), has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named, named).size() == 1'
                    - message: 'newest searches a location: name s3, gcs, azure or claim instead of backupName'
                      rule: '!has(self.newest) || !has(self.backupName)'
                    - message: 'newest finds a backup by its time: name until.time instead of until.revision, or the file of a backup'
                      rule: '!has(self.newest) || !has(self.until) || !has(self.until.revision)'
                required:
                - confirm
                - source
                type: object
              ttlSecondsAfterFinished:
                default: 604800
                description: Seconds after which the finished task is deleted.
                format: int64
                minimum: 0.0
                type: integer
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a task is done once; create another one
              rule: self == oldSelf
            - message: name one of defragment, compact, moveLeader, replaceMember, restore, recoverQuorum, detachCopy
              rule: '[has(self.defragment), has(self.compact), has(self.moveLeader), has(self.replaceMember), has(self.restore), has(self.recoverQuorum), has(self.detachCopy)].filter(named, named).size() == 1'
          status:
            default:
              observedGeneration: -1
            description: Result of a task.
            properties:
              conditions:
                description: 'Conditions: `Succeeded`, `Ready`.'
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
                    description: Claims of other members that still have data. They remain until you delete them.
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
            description: A one-time operation on a cluster. The spec contains exactly one.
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
                    minimum: 0.0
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
                      maximum: 8.0
                      minimum: 0.0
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
                    minimum: 0.0
                    type: integer
                type: object
              moveLeader:
                description: Transfers leadership to another member.
                properties:
                  ordinal:
                    description: Ordinal of the member.
                    format: int32
                    maximum: 8.0
                    minimum: 0.0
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
                    description: UID of the cluster, so that no other cluster is recovered by mistake.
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
                    maximum: 1000000000000.0
                    minimum: 0.0
                    type: integer
                  survivor:
                    description: Ordinal of the member whose data is used from now on.
                    format: int32
                    maximum: 8.0
                    minimum: 0.0
                    type: integer
                required:
                - confirm
                - survivor
                type: object
              replaceMember:
                description: 'Replaces a member: it gets an empty volume and joins again.'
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
                    maximum: 8.0
                    minimum: 0.0
                    type: integer
                required:
                - ordinal
                type: object
              restore:
                description: Replaces the data of the whole cluster with a backup. The cluster is unavailable meanwhile.
                properties:
                  confirm:
                    description: UID of the cluster, so that no other cluster is restored by mistake.
                    maxLength: 64
                    minLength: 1
                    type: string
                  source:
                    description: The backup.
                    properties:
                      azure:
                        description: A file in a container of Azure Blob Storage. `path` names the file.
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
                      backupName:
                        description: Name of a MetaStoreBackup.
                        maxLength: 253
                        minLength: 1
                        type: string
                      claim:
                        description: A file in a PersistentVolumeClaim. `path` names the file.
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
                        description: A file in a bucket of Google Cloud Storage. `path` names the file.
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
                      newest:
                        description: |-
                          Restores the newest backup of a cluster, even if all objects of Kubernetes are lost. `path`
                          then names the directory in which its backups were written.
                        properties:
                          before:
                            description: Ignores backups that were taken after this time, or after `until.time`.
                            format: date-time
                            type: string
                          clusterName:
                            description: Name of the cluster that was backed up.
                            maxLength: 40
                            minLength: 1
                            type: string
                          namespace:
                            description: Namespace of the cluster that was backed up; that of this object if absent.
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
                        minimum: 0.0
                        type: integer
                      s3:
                        description: 'A file in a bucket: a backup of MetaStore or a snapshot of etcd. `path` names the file.'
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
                      until:
                        description: |-
                          Also restores the archived changes since the backup, up to this point in time; `{}` for all
                          changes. None if absent.
                        properties:
                          revision:
                            description: Restores the changes up to and including this revision.
                            format: int64
                            minimum: 1.0
                            type: integer
                          time:
                            description: Restores the changes that were received by this time.
                            format: date-time
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: name a time or a revision
                          rule: '!has(self.time) || !has(self.revision)'
                    type: object
                    x-kubernetes-validations:
                    - message: 'name one backup: backupName, s3, gcs, azure or claim'
                      rule: '[has(self.backupName), has(self.s3), has(self.gcs), has(self.azure), has(self.claim)].filter(named, named).size() == 1'
                    - message: 'newest searches a location: name s3, gcs, azure or claim instead of backupName'
                      rule: '!has(self.newest) || !has(self.backupName)'
                    - message: 'newest finds a backup by its time: name until.time instead of until.revision, or the file of a backup'
                      rule: '!has(self.newest) || !has(self.until) || !has(self.until.revision)'
                required:
                - confirm
                - source
                type: object
              ttlSecondsAfterFinished:
                default: 604800
                description: Seconds after which the finished task is deleted.
                format: int64
                minimum: 0.0
                type: integer
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a task is done once; create another one
              rule: self == oldSelf
            - message: name one of defragment, compact, moveLeader, replaceMember, restore, recoverQuorum, detachCopy
              rule: '[has(self.defragment), has(self.compact), has(self.moveLeader), has(self.replaceMember), has(self.restore), has(self.recoverQuorum), has(self.detachCopy)].filter(named, named).size() == 1'
          status:
            default:
              observedGeneration: -1
            description: Result of a task.
            properties:
              conditions:
                description: 'Conditions: `Succeeded`, `Ready`.'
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
                    description: Claims of other members that still have data. They remain until you delete them.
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
