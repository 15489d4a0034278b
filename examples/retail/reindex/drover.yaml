# Builds the search index whenever this bundle changes.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: reindex}
spec:
  rollout: half-at-a-time
  namespace: shop
  dependsOn:
  - {bundle: storefront, until: installed}
  variables:
    storeId: {}
    currency: {default: EUR}
  targets:
  - {name: shops, selector: {matchLabels: {tier: store}}}
  - {name: online, selector: {matchLabels: {tier: dc}}}
