# Name of the ZabCluster, at most 40 characters. Defaults to RELEASE-zab.
# Applications mount the Secret NAME-connection, or connect to NAME-client:2181.
fullnameOverride: ""
# Replaces `zab` in the default name. A second ensemble in one release needs it.
# Changing either value replaces the ensemble with an empty one.
nameOverride: ""

# The chart also reads global.imageRegistry and global.imagePullSecrets, and adds them to spec.image.

# The spec of the ZabCluster. `kubectl explain zabcluster.spec` describes its fields.
spec:
  replicas: 3
  autoZones: true

# The spec of each ZabUser, by username. The application of the user USER mounts the Secret NAME-USER-credentials.
# In that name, capitals become lowercase and `_` becomes `-`.
# Write {} for a user with the defaults, because Helm 4 drops a key without a value.
users:
#  billing: {}
#  orders:
#    chroot: /orders
