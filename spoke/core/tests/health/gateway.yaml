# Healthy: accepted class
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: eg, generation: 1}
status:
  conditions: [{type: Accepted, status: "True", reason: Accepted, message: Valid GatewayClass, observedGeneration: 1}]
---
# Progressing: class without a controller
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: eg, generation: 1}
status:
  conditions: [{type: Accepted, status: Unknown, reason: Pending, message: Waiting for controller, lastTransitionTime: "1970-01-01T00:00:00Z"}]
---
# Degraded: class with invalid parameters
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: eg, generation: 1}
status:
  conditions: [{type: Accepted, status: "False", reason: InvalidParameters, message: 'envoyproxies "x" not found', observedGeneration: 1}]
---
# Healthy: programmed gateway
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: eg, namespace: infra, generation: 3}
status:
  addresses: [{type: IPAddress, value: 203.0.113.7}]
  conditions:
  - {type: Accepted, status: "True", reason: Accepted, message: The Gateway has been scheduled, observedGeneration: 3}
  - {type: Programmed, status: "True", reason: Programmed, message: Address assigned to the Gateway, observedGeneration: 3}
  listeners:
  - name: https
    attachedRoutes: 4
    conditions:
    - {type: Accepted, status: "True", reason: Accepted, observedGeneration: 3}
    - {type: Programmed, status: "True", reason: Programmed, observedGeneration: 3}
    - {type: ResolvedRefs, status: "True", reason: ResolvedRefs, observedGeneration: 3}
    - {type: Conflicted, status: "False", reason: NoConflicts, observedGeneration: 3}
---
# Progressing: gateway without an address
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: eg, namespace: infra, generation: 1}
status:
  conditions:
  - {type: Accepted, status: "True", reason: Accepted, observedGeneration: 1}
  - {type: Programmed, status: "False", reason: AddressNotAssigned, message: No addresses have been assigned to the Gateway, observedGeneration: 1}
---
# Degraded: listener without a certificate
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: eg, namespace: infra, generation: 3}
status:
  conditions:
  - {type: Accepted, status: "True", reason: ListenersNotValid, observedGeneration: 3}
  - {type: Programmed, status: "True", reason: Programmed, observedGeneration: 3}
  listeners:
  - name: http
    conditions:
    - {type: Accepted, status: "True", reason: Accepted, observedGeneration: 3}
    - {type: Programmed, status: "True", reason: Programmed, observedGeneration: 3}
  - name: https
    conditions:
    - {type: Accepted, status: "True", reason: Accepted, observedGeneration: 3}
    - {type: Programmed, status: "False", reason: Invalid, message: Listener is invalid, observedGeneration: 3}
    - {type: ResolvedRefs, status: "False", reason: InvalidCertificateRef, message: Secret infra/shop-tls does not exist, observedGeneration: 3}
---
# Degraded: conflicting listeners
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: eg, namespace: infra, generation: 3}
status:
  conditions: [{type: Accepted, status: "True", reason: Accepted, observedGeneration: 3}]
  listeners:
  - name: https
    conditions: [{type: Conflicted, status: "True", reason: HostnameConflict, message: Two listeners with hostname shop.example.com, observedGeneration: 3}]
---
# Healthy: accepted listener set
apiVersion: gateway.networking.x-k8s.io/v1alpha1
kind: XListenerSet
metadata: {name: shop, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Accepted, status: "True", reason: Accepted, observedGeneration: 1}
  - {type: Programmed, status: "True", reason: Programmed, observedGeneration: 1}
---
# Degraded: rejected listener set
apiVersion: gateway.networking.x-k8s.io/v1alpha1
kind: XListenerSet
metadata: {name: shop, namespace: shop, generation: 1}
status:
  conditions: [{type: Accepted, status: "False", reason: NotAllowed, message: ListenerSet is not allowed by the parent Gateway, observedGeneration: 1}]
---
# Healthy: route with a stale status from a removed parent
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shop, namespace: shop, generation: 2}
spec: {parentRefs: [{name: eg, namespace: infra, sectionName: https}]}
status:
  parents:
  - conditions:
    - {type: Accepted, status: "False", reason: NoMatchingParent, message: No listeners match this parent ref, observedGeneration: 1}
    - {type: ResolvedRefs, status: "True", reason: ResolvedRefs, observedGeneration: 1}
    controllerName: gateway.envoyproxy.io/gatewayclass-controller
    parentRef: {name: eg, namespace: infra, sectionName: gone}
  - conditions:
    - {type: Accepted, status: "True", reason: Accepted, message: Route is accepted, observedGeneration: 2}
    - {type: ResolvedRefs, status: "True", reason: ResolvedRefs, message: Resolved all the Object references for the Route, observedGeneration: 2}
    controllerName: gateway.envoyproxy.io/gatewayclass-controller
    parentRef: {name: eg, namespace: infra, sectionName: https}
---
# Progressing: route without a parent status
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shop, namespace: shop, generation: 1}
status: {parents: []}
---
# Degraded: route to a missing service
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shop, namespace: shop, generation: 1}
status:
  parents:
  - conditions:
    - {type: Accepted, status: "True", reason: Accepted, observedGeneration: 1}
    - {type: ResolvedRefs, status: "False", reason: BackendNotFound, message: Service shop/web not found, observedGeneration: 1}
    controllerName: gateway.envoyproxy.io/gatewayclass-controller
    parentRef: {name: eg, namespace: infra}
---
# Degraded: rejected route
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: api, namespace: shop, generation: 1}
status:
  parents:
  - conditions:
    - {type: Accepted, status: "False", reason: NotAllowedByListeners, message: No listeners included by this parent ref allowed this attachment., observedGeneration: 1}
    parentRef: {name: eg, namespace: infra}
---
# Healthy: accepted policy
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: web, namespace: shop, generation: 1}
status:
  ancestors:
  - ancestorRef: {kind: Gateway, name: eg, namespace: infra}
    conditions: [{type: Accepted, status: "True", reason: Accepted, observedGeneration: 1}, {type: ResolvedRefs, status: "True", reason: ResolvedRefs, observedGeneration: 1}]
---
# Degraded: policy with a missing target
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: web, namespace: shop, generation: 1}
status:
  ancestors:
  - ancestorRef: {kind: Gateway, name: eg, namespace: infra}
    conditions: [{type: Accepted, status: "False", reason: TargetNotFound, message: Service shop/web not found, observedGeneration: 1}]
---
# Healthy: reference grant
apiVersion: gateway.networking.k8s.io/v1beta1
kind: ReferenceGrant
metadata: {name: certificates, namespace: shop, generation: 1}
