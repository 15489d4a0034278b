# Network policies, default resource limits and roles.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: policies}
spec:
  application: base
  rollout: half-at-a-time
  namespace: shop
  dependsOn:
  - {bundle: platform, until: installed}
  targets:
  - {name: everywhere, selector: {}}
