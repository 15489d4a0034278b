# A monitoring agent and its dashboard, in every cluster.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: monitoring}
spec:
  application: base
  rollout: half-at-a-time
  namespace: monitoring
  dependsOn:
  - {bundle: platform, until: installed}
  variables:
    cluster: {}
    scrapeInterval: {default: 30s}
  targets:
  - {name: everywhere, selector: {}}
  overrides:                       # shops have little bandwidth
  - {selector: {matchLabels: {tier: store}}, variables: {scrapeInterval: 2m}}
