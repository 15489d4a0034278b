tag: "1.0"
# A new value restarts the Pods that use the database's password.
credentialsRevision: 1
web:
  name: web
  minReplicas: 2
  strategy: {}
  tier: backend
  cpu: 10m
  warmupSecs: 0
  preStopSecs: 3
  portName: http
  servicePort: 80
  # Default: portName.
  targetPort: ""
  # A further key of the database's Secret that the container needs.
  secretKey: ""
  sidecar: tail -F -s 5 /var/log/store/access.log
  requiredNode: ""
  preferredNode: ""
worker:
  enabled: true
  # Default: the chart's tag.
  tag: ""
  config: '{"batch": 50}'
  strategy: {}
  drainSecs: 0
  # If set, the worker exits with 0 after this time.
  lifetimeSecs: 0
  verbs: [get, create, update]
cache:
  kind: Deployment
  args: []
report:
  # Rare enough not to run during a test.
  schedule: "17 3 29 2 *"
# The `app` label of the Pods that may call the web Pods.
allowFrom: proxy
smokeTest: false
