# The number of pods. After raising it, add the new members with `taranis cluster add`. Before
# lowering it, remove the last ones with `taranis cluster remove`. Never roll a change of it back
# with Helm: a rollback skips the chart's checks, and can delete the pods of a majority.
members: 3

# The profile of `taranis cluster init-config --production`: 100 sessions, a heartbeat timeout of 3 s,
# an hourly snapshot, and a log that is purged. `env` overrides each of its settings.
production: false

# Build the image from cluster/deploy/Containerfile, and push it where your cluster can pull it.
image:
  repository: taranis
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The arguments of the image's entry point. All settings are passed as variables, so the image may
# also be a program of your own that loads its settings with NodeSettings::from_env. The chart
# asks the image of Taranis itself for the example auction.
args: [node]
# The image with `taranis` and `sh` that founds a new cluster and writes the trust file. Empty: the
# image above.
initImage: ""

# Further settings, by their variables. They override those of the chart. For example:
#   AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT: 2s
# A new release takes a snapshot after each 1 GiB of log, keeps two, and gives a fifth of the volume to
# the service's output stream. That suits 10Gi of storage. It also has a heartbeat timeout of 1 s.
#   TARANIS_CLUSTER_SNAPSHOT_LOG_LENGTH: 1g
#   TARANIS_CLUSTER_SNAPSHOTS_KEPT: 2
#   TARANIS_OUTPUT_RETENTION_PERCENT: 20
env: {}
# Sources of further variables, such as a Secret with TARANIS_ARCHIVE_CREDENTIALS.
envFrom: []

# Encryption between the drivers.
encryption:
  # A Secret with the trust file `trusted`, and with node-0.key, node-1.key and so on. Empty: the chart
  # generates the keys. Name one if your tool uses `helm template`, which cannot keep generated keys.
  secretName: ""
  # `prefer` is only for turning encryption on or off in a running cluster. With "off", which needs
  # its quotation marks in YAML, every pod that reaches the members can read, change and delete their data.
  mode: require

# The volume of each member's archive and cluster directories.
storage:
  size: 10Gi
  # Empty: the default storage class.
  className: ""

# The limit of /dev/shm. The part in use counts towards the container's memory.
sharedMemory: 2Gi

# The domain that ends the pods' DNS names.
clusterDomain: cluster.local
# How long DNS may answer with a pod's old address. A pod is ready 10 s after that at the earliest.
dnsCacheSeconds: 30

# How long a member may take to transfer the leadership and to stop.
terminationGracePeriodSeconds: 60

resources:
  requests:
    cpu: "1"
    memory: 1Gi

# Empty: the members prefer to run on different machines.
affinity: {}
nodeSelector: {}
tolerations: []
podAnnotations: {}
