apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: checkout}
spec:
  namespace: shop
  # A store's cluster changes only after its tills have.
  dependsOn: [{bundle: tills, sameLabel: site}]
  targets: [{name: stores, selector: {matchLabels: {tier: store}}}]
