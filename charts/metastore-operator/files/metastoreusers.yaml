# Generated from operator/crd by `make crds`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
                description: Name of the user in the cluster; the object's name if absent. It cannot be changed later.
                maxLength: 253
                minLength: 1
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a user keeps its name
              rule: has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)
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
        title: MetaStoreUser
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterName
          message: a user keeps its cluster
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
                description: Name of the user in the cluster; the object's name if absent. It cannot be changed later.
                maxLength: 253
                minLength: 1
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: a user keeps its name
              rule: has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)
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
        title: MetaStoreUser
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterName
          message: a user keeps its cluster
          rule: self.spec.clusterName == oldSelf.spec.clusterName || has(self.status) && has(self.status.conditions) && self.status.conditions.exists(condition, condition.reason == 'ClusterMissing')
    served: true
    storage: false
    subresources:
      status: {}
