# Both bundles use this policy, so hosts and clusters change store by store.
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: default}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {canary: "true"}}, soak: 2s}    # an hour or a day in production
  - {name: stores}
