# The stock database. It runs only in the data centre, and the shops query it there.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: inventory-db}
spec:
  rollout: half-at-a-time
  namespace: shop
  dependsOn:
  - {bundle: platform, until: installed}
  variables:
    region: {}
    cluster: {}
  targets:
  - {name: online, selector: {matchLabels: {tier: dc}}}
  overrides:
  - {selector: {matchLabels: {region: eu}}, variables: {region: eu-central}}
