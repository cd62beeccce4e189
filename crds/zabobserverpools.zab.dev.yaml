apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: zabobserverpools.zab.dev
spec:
  group: zab.dev
  names:
    kind: ZabObserverPool
    plural: zabobserverpools
    shortNames:
    - zabop
    singular: zabobserverpool
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The ensemble that they belong to
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: Observers asked for
      jsonPath: .spec.replicas
      name: Observers
      type: integer
    - description: Observers that serve clients in step with the leader
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: Why the pool is or is not ready
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        description: >-
          Servers of an ensemble that serve clients and do not vote, behind a Service of
          their own.
        properties:
          spec:
            description: Servers of an ensemble that do not vote.
            properties:
              cluster:
                description: Name of the ZabCluster, in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: "cluster cannot be changed: make another pool"
                  rule: self == oldSelf
              replicas:
                default: 1
                description: Number of observers. An autoscaler may change it.
                format: int32
                maximum: 100.0
                minimum: 0.0
                type: integer
              resources:
                description: "CPU and memory of an observer. Default: like the ensemble's servers."
                properties:
                  limits:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    description: What is not exceeded.
                    type: object
                  requests:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    description: What is reserved.
                    type: object
                type: object
              service:
                default:
                  type: ClusterIP
                description: The Service for clients, which has the name of the pool.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations, for instance for a cloud's load balancer.
                    type: object
                  externalTrafficPolicy:
                    description: Where traffic from outside goes.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Further labels; those of the operator win.
                    type: object
                  loadBalancerClass:
                    description: Whose load balancer it is to be. It cannot be changed, says the API server.
                    maxLength: 253
                    minLength: 1
                    type: string
                  loadBalancerSourceRanges:
                    description: "Address ranges that the load balancer lets in, such as `10.0.0.0/8`. Default: all."
                    items:
                      type: string
                    maxItems: 64
                    type: array
                  nodePort:
                    description: "The port on every node. Default: the API server chooses one."
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    type: integer
                  type:
                    default: ClusterIP
                    description: Type of the Service.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
              storage:
                description: |-
                  The volume of an observer. Default: like the ensemble's servers. Volumes stay in the class
                  they were made in.
                properties:
                  size:
                    default: 10Gi
                    description: Size. Volumes grow to it, when their storage class can, and never shrink.
                    maxLength: 32
                    minLength: 1
                    type: string
                  storageClassName:
                    description: |-
                      Storage class. Default: the default class of the cluster. It cannot be changed once the
                      ensemble has formed.
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .size
                  message: size must be a quantity above 0, such as 10Gi
                  rule: isQuantity(self.size) && quantity(self.size).isGreaterThan(quantity('0'))
              zones:
                default: []
                description: |-
                  The zones to spread over, those of the ensemble or others. Empty: as well as the scheduler
                  can.
                items:
                  description: A zone that observers run in.
                  properties:
                    name:
                      description: Name of a zone of the ensemble, or another short one.
                      maxLength: 11
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    topologyValue:
                      description: |-
                        Value of the ensemble's topology key on the zone's nodes. Default: as the ensemble has it
                        for its zone of this name, or the name.
                      maxLength: 63
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 11
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            required:
            - cluster
            type: object
          status:
            description: What the operator last saw. Written only when something changes.
            properties:
              conditions:
                description: Conditions, each with a sentence.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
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
              lastProgressTime:
                description: >-
                  When a pool that waits last made progress. The deadlines of `Stalled` count
                  from it.
                format: date-time
                type: string
              observedGeneration:
                description: The generation of the spec that this status answers.
                format: int64
                type: integer
              plan:
                description: What is waited for, and what failed, at most five lines.
                items:
                  type: string
                type: array
              readyReplicas:
                default: 0
                description: Observers that serve clients in step with the leader.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Observers that there are.
                format: int32
                type: integer
              selector:
                description: Selects the pods of the observers, for whoever scales by what they need.
                type: string
            type: object
        required:
        - spec
        title: ZabObserverPool
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must have at most 31 characters: names of pods and their labels are made from it"
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 31
        - message: "metadata.name must start with a letter and have only a-z, 0-9 and '-': it is the name of a Service"
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: with this metadata.name the pods would have the names of pods of the ensemble
          reason: FieldValueInvalid
          rule: "!(self.spec.cluster + '-').startsWith(self.metadata.name + '-observer-')"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
