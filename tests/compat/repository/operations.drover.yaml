apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: gated}
spec:
  prometheus: {url: "https://metrics.example.com", credentials: metrics, tenant: shops}
  waves: [{soak: 5m, metrics: [{name: errors, query: 'errors{cluster=~"${clusters}"}', min: 0, max: 0.05}]}]
---
# The hub has no credentials directory, so it sends nothing and the messages stay queued.
apiVersion: drover.dev/v1alpha1
kind: Receiver
metadata: {name: chat}
spec: {type: slack, credentials: chat}
---
apiVersion: drover.dev/v1alpha1
kind: Notification
metadata: {name: rollouts}
spec: {receiver: chat, sources: ["*"], bundles: [web], events: [started, succeeded]}
---
apiVersion: drover.dev/v1alpha1
kind: RoleBinding
metadata: {name: ci}
spec:
  role: viewer
  subjects: [{kind: Token, name: ci}]
  sources: [main]
  clusters: {selector: {matchExpressions: [{key: retired, operator: DoesNotExist}]}}
---
# Its credentials cannot be loaded either, so the hub never contacts the registry.
apiVersion: drover.dev/v1alpha1
kind: ImagePolicy
metadata: {name: web}
spec:
  repository: registry.example.com/acme/web
  order: numerical
  reverse: true
  pattern: '^build-(?P<number>\d+)$'
  extract: $number
  interval: 10m
  credentials: registry
  plainHttp: true
  git: {branch: images, pullRequest: true, forge: gitea, credentials: git, signingKey: signer, author: {name: Bot, email: bot@example.com}}
---
apiVersion: drover.dev/v1alpha1
kind: ImagePolicy
metadata: {name: chart}
spec: {repository: "https://charts.example.com", chart: web, semver: 1.x, credentials: registry}
