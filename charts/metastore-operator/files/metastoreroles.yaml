# Generated from operator/crd by `make crds`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status) && has(self.status.conditions) && self.status.conditions.exists(condition, condition.reason == 'ClusterMissing')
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
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status) && has(self.status.conditions) && self.status.conditions.exists(condition, condition.reason == 'ClusterMissing')
    served: true
    storage: false
    subresources:
      status: {}
