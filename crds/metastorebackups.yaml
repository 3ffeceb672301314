# Generated from operator/crd by `make crds`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
                    maximum: 60.0
                    minimum: 1.0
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
              verify:
                default: true
                description: Whether the backup is restored into a temporary member, to compare the hashes.
                type: boolean
            required:
            - clusterName
            - destination
            type: object
            x-kubernetes-validations:
            - message: a copy has the changes that are stored behind its original by then, and no later ones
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
        - message: the spec of a backup cannot be changed after its file is written; create another one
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
                    maximum: 60.0
                    minimum: 1.0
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
              verify:
                default: true
                description: Whether the backup is restored into a temporary member, to compare the hashes.
                type: boolean
            required:
            - clusterName
            - destination
            type: object
            x-kubernetes-validations:
            - message: a copy has the changes that are stored behind its original by then, and no later ones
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
        - message: the spec of a backup cannot be changed after its file is written; create another one
          rule: self.spec == oldSelf.spec || !has(self.status) || !has(self.status.location)
    served: true
    storage: false
    subresources:
      status: {}
