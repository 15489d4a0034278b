# The shop's web site, in two stages that share the manifests of this folder. Staging follows Git.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: storefront-staging}
spec:
  namespace: shop
  dependsOn:
  - {bundle: platform, until: installed}
  rollout: staging
  variables: {storeId: {}, domain: {}, currency: EUR, logLevel: debug, replicas: 1, registry: docker.io/nginxinc}
  targets:
  - {name: staging, selector: {matchLabels: {tier: staging}}}
---
# Production gets the commits that staging has proven: small in a shop, larger in the data centre.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: storefront}
spec:
  promotedFrom: storefront-staging
  namespace: shop
  dependsOn:
  - {bundle: platform, until: installed}
  rollout: canary-first
  variables:                       # only these names are bound; any other ${…} is left unchanged
    storeId: {}
    domain: {default: shop.example.com}
    currency: {default: EUR}
    logLevel: {default: warn}
    replicas: {default: 2}
    registry: {default: docker.io/nginxinc}
  targets:                         # the first match decides; clusters without a match do not get the bundle
  - {name: shops, selector: {matchLabels: {tier: store}}}
  - {name: online, selector: {matchExpressions: [{key: tier, operator: In, values: [dc]}]}}
  overrides:                       # every match applies, in order
  - selector: {matchLabels: {tier: dc}}
    variables: {replicas: 4, logLevel: error}
  - selector: {matchLabels: {hardware: pi}}
    variables: {replicas: 1}
