# Healthy: virtual service without a status
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: reviews, namespace: shop, generation: 1}
spec: {hosts: [reviews]}
---
# Healthy: virtual service with a warning
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: reviews, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Reconciled, status: "True"}
  - {type: PassedAnalysis, status: "False", reason: errorsFound, message: 1 Warning found. See validationMessages field for details}
  validationMessages: [{code: IST0102, level: Warn, message: mTLS not enabled for virtual service}]
---
# Progressing: virtual service being distributed
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: reviews, namespace: shop, generation: 1}
status:
  conditions: [{type: Reconciled, status: "False", reason: stillPropagating, message: 61/122 complete}]
---
# Degraded: virtual service with an error
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: reviews, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Reconciled, status: "False", reason: stillPropagating, message: 61/122 complete}
  - {type: PassedAnalysis, status: "False", reason: errorsFound, message: 1 Error and 1 Warning found. See validationMessages field for details}
  validationMessages:
  - {code: IST0102, level: Warn, message: mTLS not enabled for virtual service}
  - {code: IST0101, level: Error, message: 'Referenced gateway not found: "bogus-gateway"'}
---
# Healthy: authorization policy
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: deny, namespace: shop, generation: 1}
status: {observedGeneration: "1", conditions: [{type: ZtunnelAccepted, status: "True", reason: Accepted}]}
---
# Degraded: authorization policy with an error
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: deny, namespace: shop, generation: 1}
status:
  validationMessages: [{level: ERROR, documentationUrl: https://istio.io/latest/docs/reference/config/analysis/ist0101/, type: {code: IST0101, name: ReferencedResourceNotFound}}]
---
# Healthy: telemetry
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: mesh, namespace: istio-system, generation: 1}
---
# Degraded: telemetry not accepted
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: mesh, namespace: istio-system, generation: 1}
status: {conditions: [{type: Accepted, status: "False", reason: Invalid, message: provider zipkin is not defined}]}
---
# Healthy: a plugin
apiVersion: extensions.istio.io/v1alpha1
kind: WasmPlugin
metadata: {name: auth, namespace: shop, generation: 1}
---
# Degraded: a plugin with an error
apiVersion: extensions.istio.io/v1alpha1
kind: WasmPlugin
metadata: {name: auth, namespace: shop, generation: 1}
status: {validationMessages: [{code: IST0106, level: Error, message: Schema validation error}]}
---
# Healthy: ready mesh
apiVersion: sailoperator.io/v1
kind: Istio
metadata: {name: default, generation: 1}
status: {observedGeneration: 1, state: Healthy, conditions: [{type: Reconciled, status: "True"}, {type: Ready, status: "True"}]}
---
# Degraded: mesh not ready
apiVersion: sailoperator.io/v1
kind: Istio
metadata: {name: default, generation: 1}
status: {observedGeneration: 1, state: IstiodNotReady, conditions: [{type: Ready, status: "False", reason: IstiodNotReady, message: not all istiod pods are ready}]}
