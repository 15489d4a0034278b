# The cluster's name in the fleet. Required, unless clusterVariable is set.
cluster: ""
# In a Drover bundle that lists the variable `cluster`: lets each spoke fill in its own name, so that all clusters share
# one rendering.
clusterVariable: false

image:
  # Required. The chart of a release has that release's image here.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  # Such as sha256:…
  digest: ""
  pullPolicy: IfNotPresent
# Names of Secrets in drover-system.
imagePullSecrets: []

# A token from `drover cluster join-token`; the chart stores it in the Secret tokenSecret. It is needed only to join.
token: ""
# The Secret with the key `token`. It may be missing once the spoke has joined.
tokenSecret: drover-join

# Which live queries the spoke answers: none, diff, logs, plan or "logs,plan". Empty means diff.
# `plan` also lets operators dry-run unmerged objects. `logs` also lets operators read the logs of
# each bundle's Pods, for which the bundle's service account needs `get` on pods/log.
ask: ""

# Only read and dry-run, for `drover compare`. Set it to false again to take the cluster over.
observe: false

# A Secret with age keys for SOPS that several clusters share, as NAME in drover-system or as NAMESPACE/NAME. The spoke
# has a key of its own either way.
ageKeySecret: ""
# The sources whose bundles may use each age key, such as {own: [main], age1...: [team-a]}. A key is `own`, `shared` or
# a public key. If this is not empty, a key that is not named serves no source.
ageKeySources: {}

proxy:
  # The HTTP proxy for the hub, without credentials.
  url: ""
  noProxy: ""
  # A Secret with the keys HTTPS_PROXY and NO_PROXY, used for those of the two values above that are empty. Its URL may
  # have credentials. It need not exist.
  secret: drover-proxy

# For a hub with a wss:// address: the PEM certificates of the CAs that sign that host's certificate, and those of any
# proxy that inspects TLS. The image has no CA store, so a public CA must be listed too.
websocketCA: ""

# For a metered link: the longest time between two pings of the idle connection, from 30s to 10m, such as 5m. The hub
# notices a dead link that much later. Empty means 15 to 25 seconds.
keepalive: ""

rbac:
  # cluster-admin; restricted, which applies each bundle as the bundle's serviceAccount; or none, to bring your own.
  mode: cluster-admin
  # With restricted: the names of the service accounts that the spoke may impersonate, in any namespace.
  impersonate: []

# In a Cluster API management cluster: installs a spoke in each of its clusters, as far as its `mayEnroll` in Git allows.
# The other values here apply to those spokes.
clusterApi:
  enabled: false
  # Defaults to this spoke's image.
  image: ""
  # Names of image pull Secrets in drover-system, which are copied to each cluster.
  imagePullSecrets: []
  # Keys of taints.
  tolerate: []
  # Lets them start before a network plugin.
  hostNetwork: false

# A volume for the ledger content that does not go into Secrets. The identity is in a Secret either way.
persistence:
  enabled: false
  existingClaim: ""
  storageClass: ""
  size: 1Gi
  # Makes the volume writable. Set it to null on OpenShift, which assigns a group.
  fsGroup: 65532

podMonitor:
  # Needs the Prometheus Operator.
  enabled: false
  labels: {}
  interval: 60s

# How long a new spoke must stay ready before the old one stops.
minReadySeconds: 10
# When a new spoke that is not ready counts as failed.
progressDeadlineSeconds: 600
priorityClassName: ""
resources:
  requests: {cpu: 20m, memory: 64Mi}
  limits: {memory: 256Mi}
tolerations: []
nodeSelector: {}
affinity: {}
podAnnotations: {}
podLabels: {}
# For the cloud identity of a sidecar or an init container.
serviceAccountAnnotations: {}
extraArgs: []
extraEnv: []
extraVolumes: []
# For the container `spoke`.
extraVolumeMounts: []
# The files in examples/ have one that decrypts an age key. Like sidecars, they get the spoke's API token unless they
# mount another volume in its place.
extraInitContainers: []
# Sidecars.
extraContainers: []
