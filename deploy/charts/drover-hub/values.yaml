image:
  # Required. The chart of a release has that release's image here.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# 1, 3 or 5. Before you lower it, remove the highest-numbered replicas with `drover hub remove`.
replicas: 3

# Where spokes and operators reach the hub, as HOST:PORT or wss://HOST[:PORT]. Defaults to port 443 of passthrough.host,
# or else to the Service's name, which works only inside this cluster. websocket.host is added either way.
advertise: []

source:
  # Required. The https or ssh URL of the fleet's Git repository.
  url: ""
  ref: main
  # The folder to read within the repository.
  path: ""
  # A name from `credentials`.
  credentials: ""
  # A name from `credentials`, whose Secret has the age keys for encrypted Helm values and generator inputs, in `keys.txt`
  # or `*.agekey`.
  decryptionKey: ""

# Credentials for sources, charts, metric gates and notifications, as NAME: SECRET. A Secret has keys such as `token`, or
# `ssh-key` and `known_hosts`, and `ca.pem` for a private CA. A changed Secret needs no restart, and arrives after about a
# minute. With NAME: "", the folder is the volume `credentials-NAME` of extraVolumes, which a sidecar can fill.
credentials: {}

# The Service for spokes and operators. Whatever is in front of it must pass TLS through.
service:
  type: ClusterIP
  port: 7443
  nodePort: null
  # Local preserves client addresses, with the types NodePort and LoadBalancer.
  externalTrafficPolicy: ""
  annotations: {}

# Publishes the hub on port 443 of a shared router that chooses by TLS server name.
passthrough:
  host: ""
  # Ingress (with ingress-nginx's --enable-ssl-passthrough, or HAProxy), TLSRoute (Gateway API) or Route (OpenShift).
  kind: Ingress
  className: ""
  annotations: {}
  # For a TLSRoute: the Gateway listeners, which must be in Passthrough mode.
  parentRefs: []

# For spokes and operators behind a proxy or load balancer that terminates TLS. Their mutual TLS runs inside a WebSocket.
websocket:
  enabled: false
  # The host name at which that proxy serves the path /websocket, on port 443. It is advertised as wss://HOST.
  host: ""
  # The port of the Service NAME-websocket.
  port: 8082
  # A Secret with the keys `tls.crt` and `tls.key`. With it, the port serves HTTPS instead of plain HTTP.
  tlsSecret: ""
  service:
    type: ClusterIP
    annotations: {}
  ingress:
    enabled: false
    className: ""
    annotations: {}
    tlsSecret: ""

web:
  enabled: true
  # The host name of the console, behind a proxy that terminates TLS. If empty, the console listens on the Pod's loopback
  # address, for `kubectl port-forward`.
  host: ""
  # The Service for the console and webhooks, which serve plain HTTP.
  service:
    type: ClusterIP
    annotations: {}
  # An Ingress for the console, and for webhooks under /hooks.
  ingress:
    enabled: false
    className: ""
    annotations: {}
    tlsSecret: ""
  # Single sign-on.
  oidc:
    issuer: ""
    clientId: ""
    # A Secret with the key `client-secret`; empty for a public client.
    secret: ""

webhooks:
  # A Secret with the key `webhook`. Setting it enables Git webhooks.
  secret: ""

bootstrap:
  # A Secret with the key `secret`: 32 or more random bytes, with which replicas admit each other. If empty, the chart
  # generates one. Set it if a tool renders the chart without access to the cluster, as Argo CD does.
  existingSecret: ""
  # Set to false to restore a backup instead of creating a new hub.
  createHub: true
  # A Secret with `tls.crt` and `tls.key` of an intermediate CA, for a new hub. If empty, the CA is self-signed.
  caSecret: ""

persistence:
  size: 10Gi
  # Defaults to the cluster's default class.
  storageClass: ""

# A CronJob that writes encrypted backups to a volume.
backup:
  enabled: false
  # In UTC.
  schedule: "17 2 * * *"
  # The number of backups to keep. Older ones are deleted after each backup that succeeds.
  keep: 14
  # Required. The age public keys to encrypt for.
  ageRecipients: []
  # Required. A Secret with the key `context.json`: the context of an admin.
  contextSecret: ""
  # Required. A Pod volume without its name, such as {persistentVolumeClaim: {claimName: drover-backups}}.
  volume: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

podDisruptionBudget:
  enabled: true

# Whether replicas must run on different nodes: preferred or required. Use required in production.
antiAffinity: preferred
# Replaces the rules that antiAffinity generates.
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""

# Helm and Kustomize run in this container too. The hub runs only as many at once as fit in the memory limit.
resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 2Gi}

# Merged over the defaults: non-root, the runtime's seccomp profile, and fsGroup 65532 except on OpenShift.
podSecurityContext: {}
podAnnotations: {}
podLabels: {}
# For the cloud identity of a sidecar or an init container.
serviceAccountAnnotations: {}

# Use "[::]" in an IPv6 cluster.
listenAddress: 0.0.0.0

# More arguments for `drover-hub run`, such as --poll=5m.
extraArgs: []
# Environment variables, such as HTTPS_PROXY for Git and charts.
extraEnv: []
extraVolumes: []
# For the container `hub`.
extraVolumeMounts: []
# They run before the chart's own. examples/age-key-kms.yaml has one that decrypts an age key.
extraInitContainers: []
# Sidecars. examples/ecr.yaml has one that refreshes a registry password.
extraContainers: []
# More objects for the release's namespace, such as the BackendConfig in examples/gke.yaml.
extraObjects: []
