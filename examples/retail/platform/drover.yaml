# The base for the other bundles: namespaces, and a Store resource that describes the shop.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: platform}
spec:
  application: base                # released, approved and rolled back together with policies and monitoring
  rollout: half-at-a-time
  variables:
    cluster: {}
    storeId: {}
    tenant: {identity: true}       # used in an object name, so changing it deletes that object and the guard applies
    currency: {default: EUR}
    openingHours: {default: "00:00-24:00"}
  targets:
  - {name: everywhere, selector: {}}
