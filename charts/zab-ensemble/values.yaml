# Name of the ZabCluster, at most 40 characters. Defaults to RELEASE-zab.
# Applications mount the Secret NAME-connection, or connect to NAME-client:2181.
fullnameOverride: ""

# The spec of the ZabCluster. `kubectl explain zabcluster.spec` describes its fields.
spec:
  replicas: 3
  autoZones: true

# The spec of each ZabUser, by username. The application of the user USER mounts the Secret NAME-USER-credentials.
users: {}
#  orders:
#    chroot: /orders
