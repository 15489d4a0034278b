# The shop's web site: small in a shop, larger in a data centre.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: storefront}
spec:
  namespace: shop
  dependsOn:
  - {bundle: platform, until: installed}
  rollout: shops-by-region
  variables:                       # only these names are bound; any other ${…} is left unchanged
    storeId: {}
    domain: {default: shop.example.com}
    currency: {default: EUR}
    logLevel: {default: warn}
    replicas: {default: 2}
  targets:                         # the first match decides; clusters without a match do not get the bundle
  - {name: shops, selector: {matchLabels: {tier: store}}}
  - {name: online, selector: {matchExpressions: [{key: tier, operator: In, values: [dc]}]}}
  overrides:                       # every match applies, in order
  - selector: {matchLabels: {tier: dc}}
    variables: {replicas: 4, logLevel: error}
