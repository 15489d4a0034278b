# Rolls a change out to sixty shops in three time zones.
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: edge-waves}
spec:
  waves:
  # A canary for each kind of hardware first, after approval. In production they would soak for an hour or a day.
  - {name: canary, take: 1, cover: [hardware], maxConcurrent: 1, soak: 30s, approval: required}
  # Then the others, five at a time, each in its nightly maintenance window.
  - {name: night, selector: {matchLabels: {tier: edge}}, maxConcurrent: 5, soak: 1m, windows: cluster}
  deadline: 5m
  failureBudget: 5%
  onFailure: pause
  offline: skip                    # an offline shop keeps its release and catches up when it reconnects
