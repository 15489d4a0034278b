# yaml-language-server: $schema=../.drover/schema.json
# The policy named "default" applies to every bundle that does not name another in `rollout`.
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata:
  name: default
spec:
  waves:                           # a cluster belongs to the first wave that it matches
  - name: staging
    selector: {matchLabels: {env: staging}}
    soak: 10s                      # how long it must stay Healthy; use minutes or hours for real clusters
  - name: rest
    maxConcurrent: 25%
    # approval: required           # waits for `drover rollout approve`
  onFailure: pause                 # or rollback
