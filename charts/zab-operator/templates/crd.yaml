{{- if eq (include "zab-operator.definition" .) "yes" }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: zabclusters.zab.dev
spec:
  group: zab.dev
  names:
    categories:
    - zab
    kind: ZabCluster
    plural: zabclusters
    shortNames:
    - zab
    singular: zabcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Voters asked for
      jsonPath: .spec.replicas
      name: Voters
      type: integer
    - description: Voters in the configuration that the servers have committed
      jsonPath: .status.replicas
      name: Voting
      type: integer
    - description: Voters that serve clients in step with the leader
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: The pod that leads
      jsonPath: .status.membership.leader
      name: Leader
      type: string
    - description: Whether any one zone may be lost right now
      jsonPath: .status.conditions[?(@.type=="ZoneFailureTolerant")].status
      name: Zone-safe
      type: string
    - description: Why the ensemble is or is not ready
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - description: Epoch of the leader
      jsonPath: .status.membership.epoch
      name: Epoch
      priority: 1
      type: integer
    - description: Version the servers report
      jsonPath: .status.version
      name: Version
      priority: 1
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        description: An ensemble of servers that speak the ZooKeeper protocol, spread over zones.
        properties:
          spec:
            description: An ensemble of servers that speak the ZooKeeper protocol.
            properties:
              config:
                additionalProperties:
                  description: "One value of `config`: a line, or a number."
                  maxLength: 1024
                  pattern: ^[^\r\n]*$
                  x-kubernetes-int-or-string: true
                default: {}
                description: Further lines of `zoo.cfg`. A change restarts the servers, one at a time.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: "keys of config are keys of zoo.cfg: letters, digits, '.', '_' and '-', at most 128 characters"
                  rule: self.all(k, k.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$') && k.size() <= 128)
                - message: >-
                    config has a key that belongs to the operator (dataDir, clientPort, server.N,
                    membership, ports and database creation are derived from the rest of the spec)
                  rule: >-
                    self.all(k, !(k.replace('zookeeper.', '') in ['dataDir', 'dataLogDir',
                    'clientPort', 'clientPortAddress', 'dynamicConfigFile', 'standaloneEnabled',
                    'reconfigEnabled', 'peerType', 'myid', 'serverName', 'quorumListenOnAllIPs']) &&
                    !k.matches('^(zookeeper[.])?(server|group|weight|db|metricsProvider)[.].*'))
              disruption:
                default:
                  budget: Managed
                  unhealthyPodEvictionPolicy: IfHealthyBudget
                description: Protection from voluntary disruption, such as node drains.
                properties:
                  budget:
                    default: Managed
                    description: |-
                      `Managed`: a PodDisruptionBudget lets one voter at a time be evicted (none is made for a
                      single voter, which could never be evicted then). `None`: there is no budget.
                    enum:
                    - Managed
                    - None
                    type: string
                  unhealthyPodEvictionPolicy:
                    default: IfHealthyBudget
                    description: Whether pods that are not ready may always be evicted.
                    enum:
                    - IfHealthyBudget
                    - AlwaysAllow
                    type: string
                type: object
              image:
                default:
                  pullPolicy: IfNotPresent
                description: Where the image comes from, when not from the operator's default repository.
                properties:
                  digest:
                    description: Digest, such as `sha256:…`. Used instead of a tag.
                    maxLength: 256
                    minLength: 1
                    pattern: ^[a-z0-9+._-]+:[a-fA-F0-9]{32,}$
                    type: string
                  pullPolicy:
                    default: IfNotPresent
                    description: When the kubelet pulls the image.
                    enum:
                    - IfNotPresent
                    - Always
                    - Never
                    type: string
                  pullSecrets:
                    description: Names of Secrets with registry credentials, in the namespace of the resource.
                    items:
                      type: string
                    maxItems: 8
                    type: array
                  repository:
                    description: "Repository without a tag. Default: the operator's `--server-image-repository`."
                    maxLength: 512
                    minLength: 1
                    type: string
                  tag:
                    description: "Tag. Default: `spec.version`."
                    maxLength: 128
                    minLength: 1
                    pattern: ^[A-Za-z0-9_][A-Za-z0-9._-]*$
                    type: string
                type: object
              maintenance:
                default:
                  paused: false
                  stopped: false
                description: Pause the operator, stop the ensemble, or fence a server.
                properties:
                  fenced:
                    description: |-
                      Pod of a server that is to take no part and to leave its data alone, as soon as the others
                      can do without it. Pod and volume stay, to be looked at. Meanwhile no other server is
                      restarted, and the members stay as they are.
                    maxLength: 63
                    type: string
                  paused:
                    default: false
                    description: |-
                      While true the operator reports and carries nothing out, not the other two fields here
                      either.
                    type: boolean
                  stopped:
                    default: false
                    description: |-
                      While true no server runs, nor any observer. Volumes stay, and the ensemble goes on with
                      them afterwards.
                    type: boolean
                type: object
              pods:
                default:
                  resources: {}
                  terminationGracePeriodSeconds: 60
                description: The pods of the servers.
                properties:
                  affinity:
                    description: Affinity, as in a pod.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  annotations:
                    additionalProperties:
                      type: string
                    description: Further annotations of the pods; those of the operator win.
                    type: object
                  labels:
                    additionalProperties:
                      type: string
                    description: Further labels of the pods; those of the operator win.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels a node must have, besides being in the zone.
                    type: object
                  priorityClassName:
                    description: Priority class.
                    maxLength: 253
                    minLength: 1
                    type: string
                  resources:
                    default: {}
                    description: CPU and memory of a server.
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
                  securityContext:
                    description: |-
                      Security context, as in a pod, instead of user and group 10001. `{}` leaves them to the
                      cluster, as OpenShift wants it.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  serviceAccountName:
                    description: Service account. Its token is not mounted.
                    maxLength: 253
                    minLength: 1
                    type: string
                  template:
                    description: |-
                      A pod template that is laid over that of the operator: for variables, volumes, sidecars and
                      the like. Maps are merged, and items of lists by name: the server's container is `server`.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  terminationGracePeriodSeconds:
                    default: 60
                    description: Seconds a server has to hand over leadership, drain its clients and exit.
                    format: int64
                    maximum: 3600.0
                    minimum: 1.0
                    type: integer
                  tolerations:
                    description: Taints that the pods tolerate.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  topologySpreadConstraints:
                    description: |-
                      How the pods are spread, as in a pod. Default: voters prefer different hosts and zones, and
                      share one where they must.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 16
                    type: array
                type: object
              preferredLeaderZones:
                default: []
                description: |-
                  Names of zones that the leader should be in. Leadership moves there when nothing else is to
                  be done, seldom, and clients connect anew each time. Which of these zones, does not matter.
                items:
                  maxLength: 11
                  minLength: 1
                  type: string
                maxItems: 11
                type: array
                x-kubernetes-list-type: set
              recovery:
                default:
                  force: false
                description: How to go on when a majority of the servers is lost for good.
                properties:
                  force:
                    default: false
                    description: "Go on though another server has more, or may have: one that runs and cannot be asked."
                    type: boolean
                  nonce:
                    description: |-
                      Any text, another one for each recovery. While no majority is left, a new one makes the
                      ensemble go on from one survivor: writes that only lost servers had are given up. While a
                      quorum serves it does nothing, then or later.
                    maxLength: 128
                    type: string
                  survivor:
                    description: "Pod of the server to go on from. Default: the one that has most."
                    maxLength: 63
                    minLength: 1
                    type: string
                type: object
              replicas:
                default: 3
                description: |-
                  Number of voters: 1, 3, 5, 7, 9 or 11. A change restarts no server: new ones are brought in
                  step before they vote, and those that are not needed any more leave first.
                format: int32
                type: integer
              rollout:
                default:
                  memberTimeoutSeconds: 600
                  minReadySeconds: 10
                  paused: false
                description: How changes that need a restart are carried out, and restarts on demand.
                properties:
                  memberTimeoutSeconds:
                    default: 600
                    description: |-
                      Seconds a restarted server has to come back. After that the rollout is halted until the
                      spec changes. A server that reports progress of its recovery has ten times as long.
                    format: int64
                    maximum: 86400.0
                    minimum: 10.0
                    type: integer
                  minReadySeconds:
                    default: 10
                    description: >-
                      Seconds a restarted server must have been ready before the next one is
                      restarted.
                    format: int64
                    maximum: 3600.0
                    minimum: 0.0
                    type: integer
                  paused:
                    default: false
                    description: While true no server is restarted by the operator.
                    type: boolean
                  restartNonce:
                    description: Any text. Changing it restarts all servers, one at a time.
                    maxLength: 128
                    type: string
                type: object
              services:
                default:
                  client:
                    type: ClusterIP
                description: The Services.
                properties:
                  client:
                    default:
                      type: ClusterIP
                    description: The Service for clients, `<name>-client`.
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
                type: object
              storage:
                default:
                  data:
                    size: 10Gi
                    whenScaled: Retain
                description: The volumes of the servers.
                properties:
                  data:
                    default:
                      size: 10Gi
                      whenScaled: Retain
                    description: |-
                      The volume with the transaction log and the snapshots. It is kept when its pod or the
                      resource is deleted.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Further annotations of the volume claims.
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Further labels of the volume claims.
                        type: object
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
                      whenScaled:
                        default: Retain
                        description: |-
                          What becomes of the volume of a server that left because the ensemble became smaller:
                          `Retain` or `Delete`.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .size
                      message: size must be a quantity above 0, such as 10Gi
                      rule: isQuantity(self.size) && quantity(self.size).isGreaterThan(quantity('0'))
                  log:
                    description: |-
                      A volume of its own for the transaction log, which every write waits for. Without it the log
                      lies with the snapshots. It goes and stays with the other one, and is as needed: a server
                      that lost either learns everything anew, with both of them empty. It can be given, or taken
                      away, until the ensemble has formed.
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
                type: object
              topologyKey:
                default: topology.kubernetes.io/zone
                description: The node label that says which zone a node is in. A change restarts the servers.
                maxLength: 317
                minLength: 1
                type: string
              version:
                description: |-
                  Version of the server: the image tag, unless `image.tag` or `image.digest` is given.
                  Default: the version of the operator that created the ensemble; a newer operator does not
                  change it, but says so by the condition UpdateAvailable.
                maxLength: 128
                minLength: 1
                pattern: ^[A-Za-z0-9_][A-Za-z0-9._-]*$
                type: string
              zoneFailurePolicy:
                default: Required
                description: |-
                  `Required`: the loss of any one zone must leave a majority, or the resource is refused.
                  `BestEffort`: any layout is taken, and the condition ZoneFailureTolerant tells the truth.
                enum:
                - Required
                - BestEffort
                type: string
              zones:
                default: []
                description: |-
                  The zones to spread over: one StatefulSet each, its pods bound to the zone.
                  Empty: one StatefulSet, spread as well as the scheduler can, with no guarantee.
                  They can be changed at any time: voters come to new zones before they leave old ones.
                items:
                  description: One zone.
                  properties:
                    name:
                      description: "Short name, used in the names of objects: at most 11 characters."
                      maxLength: 11
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    state:
                      default: Active
                      description: "`Active`: it holds voters. `Draining`: its voters move to the other zones, and none comes."
                      enum:
                      - Active
                      - Draining
                      type: string
                    topologyValue:
                      description: "Value of the topology key on the zone's nodes. Default: the name. A change restarts servers."
                      maxLength: 63
                      minLength: 1
                      type: string
                    voters:
                      description: "Voters in this zone, for all active zones or for none. Default: spread evenly."
                      format: int32
                      maximum: 11.0
                      minimum: 1.0
                      type: integer
                  required:
                  - name
                  type: object
                maxItems: 11
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            type: object
            x-kubernetes-validations:
            - fieldPath: .replicas
              message: "replicas counts voters and must be 1, 3, 5, 7, 9 or 11: an even count survives no more failures than one voter less (a majority of 4 is 3, and of 3 is 2: both survive one; of 6 it is 4, and of 5 it is 3: both survive two)"
              rule: self.replicas in [1, 3, 5, 7, 9, 11]
            - fieldPath: .zones
              message: "all zones are draining: at least one must be Active, and hold the voters"
              rule: self.zones.size() == 0 || self.zones.exists(z, z.state == 'Active')
            - fieldPath: .zones
              message: "zoneFailurePolicy Required needs at least 3 zones that are not draining: with fewer, the loss of one zone can take the majority; set BestEffort to accept that"
              rule: >-
                self.zones.size() == 0 || self.zoneFailurePolicy == 'BestEffort' ||
                self.zones.filter(z, z.state == 'Active').size() >= 3
            - fieldPath: .zones
              message: "there are more zones than voters: every zone holds at least one"
              rule: self.zones.filter(z, z.state == 'Active').size() <= self.replicas
            - fieldPath: .zones
              message: >-
                zones[].voters must be given for all zones or for none, but for those that are
                draining
              rule: >-
                self.zones.filter(z, z.state == 'Active').all(z, has(z.voters)) ||
                !self.zones.filter(z, z.state == 'Active').exists(z, has(z.voters))
            - fieldPath: .zones
              message: zones[].voters must add up to replicas; a zone that is draining has none
              rule: "!self.zones.filter(z, z.state == 'Active').exists(z, has(z.voters)) || self.zones.filter(z, z.state == 'Active').map(z, has(z.voters) ? z.voters : 0).sum() == self.replicas"
            - fieldPath: .zones
              message: "a zone would hold too many voters: with n voters and zoneFailurePolicy Required no zone may hold more than (n-1)/2, or its loss takes the majority"
              rule: "self.zones.size() == 0 || self.zoneFailurePolicy == 'BestEffort' || (self.zones.filter(z, z.state == 'Active').exists(z, has(z.voters)) ? self.zones.filter(z, z.state == 'Active').all(z, !has(z.voters) || z.voters <= (self.replicas - 1) / 2) : self.zones.filter(z, z.state == 'Active').size() == 0 || (self.replicas + self.zones.filter(z, z.state == 'Active').size() - 1) / self.zones.filter(z, z.state == 'Active').size() <= (self.replicas - 1) / 2)"
            - fieldPath: .zones
              message: "two zones have the same topologyValue: they would be one zone with two names"
              rule: "self.zones.all(a, self.zones.exists_one(b, (has(a.topologyValue) ? a.topologyValue : a.name) == (has(b.topologyValue) ? b.topologyValue : b.name)))"
            - fieldPath: .preferredLeaderZones
              message: preferredLeaderZones has a name that is none of zones[].name
              rule: self.preferredLeaderZones.all(name, self.zones.exists(z, z.name == name))
            - fieldPath: .maintenance.fenced
              message: "the only voter cannot be fenced: nobody would be served; set maintenance.stopped for that"
              rule: >-
                self.replicas > 1 || !has(self.maintenance.fenced) || self.maintenance.fenced
                == ''
          status:
            description: >-
              What the operator last saw and what it is doing. Written only when something
              changes.
            properties:
              bootstrapped:
                default: false
                description: |-
                  Whether the ensemble has been formed. Once true it stays true: no server will ever again
                  be permitted to start a new database with a vote.
                type: boolean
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
              contender:
                description: >-
                  Another operator that sees the resource too, and asks whether the one in charge
                  still lives.
                type: string
              ensembleId:
                description: The identity of the ensemble, kept by its volumes too.
                type: string
              imageDefaults:
                description: |-
                  What the operator filled in where the spec leaves the image open. It is kept from the first
                  pass on, so that an update of the operator restarts no server.
                properties:
                  repository:
                    description: Used when `spec.image.repository` is not given.
                    type: string
                  version:
                    description: Used when neither `spec.version` nor a tag or digest is given.
                    type: string
                required:
                - repository
                - version
                type: object
              members:
                description: The servers, by id.
                items:
                  description: One server.
                  properties:
                    id:
                      description: Server id, never reused.
                      format: int32
                      type: integer
                    incarnation:
                      description: "The life of its data, as it last reported it: another one after its volume was lost."
                      type: string
                    pod:
                      description: Name of its pod.
                      type: string
                    podUID:
                      description: UID of its pod.
                      type: string
                    revision:
                      description: Revision of the pod template it runs.
                      type: string
                    role:
                      description: The role the server reports.
                      enum:
                      - Leader
                      - Follower
                      - Observer
                      - Looking
                      - Standalone
                      - Fenced
                      - Misplaced
                      - Unknown
                      type: string
                    synced:
                      description: Whether the leader counts it as synchronized.
                      type: boolean
                    zone:
                      description: Name of its zone, when zones are given.
                      type: string
                  required:
                  - id
                  - pod
                  - role
                  - synced
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              membership:
                description: Who leads.
                properties:
                  epoch:
                    description: Epoch of the leader.
                    format: int64
                    type: integer
                  leader:
                    description: Pod of the leader.
                    type: string
                  leaderId:
                    description: Server id of the leader.
                    format: int32
                    type: integer
                required:
                - epoch
                - leader
                - leaderId
                type: object
              observedGeneration:
                description: The generation of the spec that this status answers.
                format: int64
                type: integer
              operator:
                description: |-
                  The operator that looks after the resource, as namespace and name of its Lease. Others leave
                  it alone.
                type: string
              plan:
                description: The next steps and what they wait for, at most five lines.
                items:
                  type: string
                type: array
              readyReplicas:
                default: 0
                description: Voters that serve clients in step with the leader.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Voters, by the configuration that the servers have committed.
                format: int32
                type: integer
              rollout:
                description: The rollout under way, or the last one.
                properties:
                  asked:
                    default: ""
                    description: |-
                      A short name for what the spec asks of the servers. As long as that is the same, this is one
                      rollout, and what halted it holds.
                    type: string
                  committed:
                    description: How far the ensemble had committed when the latest restart was ordered.
                    properties:
                      counter:
                        description: Its number within the epoch.
                        format: int64
                        type: integer
                      epoch:
                        description: The epoch of a transaction.
                        format: int64
                        type: integer
                    required:
                    - counter
                    - epoch
                    type: object
                  elections:
                    default: 0
                    description: Elections since it began.
                    format: int64
                    type: integer
                  haltedCause:
                    description: Why a rollout was halted.
                    enum:
                    - ServerNotBack
                    - ElectionStorm
                    - CommittedWentBack
                    type: string
                  haltedReason:
                    description: Why it was halted, in words.
                    type: string
                  haltedRevision:
                    description: The revision that was given up.
                    type: string
                  haltedServer:
                    description: The server that did not come back, if that is why. The halt ends with it.
                    format: int32
                    type: integer
                  lastGood:
                    description: |-
                      The last revision that all servers ran in good health. Pods that are lost come back on it
                      until the target has been run in good health too.
                    type: string
                  phase:
                    description: Where it stands.
                    enum:
                    - Complete
                    - Rolling
                    - Paused
                    - Halted
                    type: string
                  recentElections:
                    description: >-
                      When the latest elections were noticed while it lasted, oldest first, at most
                      three.
                    items:
                      description: >-
                        Time is a wrapper around time.Time which supports correct marshaling to YAML
                        and JSON.  Wrappers are provided for many of the factory methods that the time
                        package offers.
                      format: date-time
                      type: string
                    type: array
                  restarting:
                    description: The server whose pod was taken away and is not there again.
                    properties:
                      id:
                        description: Its id.
                        format: int32
                        type: integer
                      since:
                        description: When that was ordered.
                        format: date-time
                        type: string
                    required:
                    - id
                    - since
                    type: object
                  startedEpoch:
                    description: The epoch in which it began.
                    format: int64
                    type: integer
                  target:
                    description: The revision that the spec asks for.
                    type: string
                  updated:
                    description: Servers that run the target revision.
                    format: int32
                    type: integer
                required:
                - phase
                - target
                - updated
                type: object
              selector:
                description: Selects the pods of the servers, for whoever scales by what they need.
                type: string
              storageRefused:
                description: |-
                  `spec.storage` asks for other volumes than the ensemble was founded with. It can be
                  corrected until this is gone.
                type: boolean
              version:
                description: Version the servers report; several while they differ.
                type: string
            type: object
        required:
        - spec
        title: ZabCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must have at most 40 characters: names of pods and their labels are made from it"
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 40
        - message: "metadata.name must start with a letter and have only a-z, 0-9 and '-': names of Services are made from it"
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: "spec.storage.data.storageClassName cannot be changed once the ensemble has formed: volumes stay in the class they were made in"
          reason: FieldValueForbidden
          rule: "!has(oldSelf.status) || !oldSelf.status.bootstrapped || has(oldSelf.status.storageRefused) || has(self.spec.storage.data.storageClassName) == has(oldSelf.spec.storage.data.storageClassName) && (!has(self.spec.storage.data.storageClassName) || self.spec.storage.data.storageClassName == oldSelf.spec.storage.data.storageClassName)"
        - message: "spec.storage.log cannot be given, taken away or moved to another storage class once the ensemble has formed: the log stays where it is"
          reason: FieldValueForbidden
          rule: "!has(oldSelf.status) || !oldSelf.status.bootstrapped || has(oldSelf.status.storageRefused) || has(self.spec.storage.log) == has(oldSelf.spec.storage.log) && (!has(self.spec.storage.log) || has(self.spec.storage.log.storageClassName) == has(oldSelf.spec.storage.log.storageClassName) && (!has(self.spec.storage.log.storageClassName) || self.spec.storage.log.storageClassName == oldSelf.spec.storage.log.storageClassName))"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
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
{{- end }}
