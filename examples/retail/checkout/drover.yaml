# The tills' service, from a Helm chart. A release of the storefront that breaks it fails.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: checkout}
spec:
  rollout: half-at-a-time
  namespace: shop
  dependsOn:
  - {bundle: storefront}
  variables:
    cluster: {}
    storeId: {late: true}          # each spoke fills it in, so it costs no run of Helm
  render:
    helm:
      chart: ./chart
      values: {storeId: "${storeId}"}
      valuesFiles:
      - {path: "values/${cluster.name}.yaml", optional: true}
  targets:
  - {name: shops, selector: {matchLabels: {tier: store}}}
