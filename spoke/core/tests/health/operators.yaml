# Progressing: Prometheus with one ready pod
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: main, namespace: monitoring, generation: 46}
status:
  conditions:
  - {type: Available, status: Degraded, reason: SomePodsNotReady, message: 'shard 0: pod prometheus-main-1: containers not ready', observedGeneration: 46}
  - {type: Reconciled, status: "True", observedGeneration: 46}
---
# Degraded: Alertmanager with an invalid configuration
apiVersion: monitoring.coreos.com/v1
kind: Alertmanager
metadata: {name: main, namespace: monitoring, generation: 2}
status:
  conditions:
  - {type: Available, status: "True", observedGeneration: 2}
  - {type: Reconciled, status: "False", reason: ReconciliationFailed, message: 'provision alertmanager configuration: unknown receiver', observedGeneration: 2}
---
# Healthy: paused Prometheus
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: main, namespace: monitoring, generation: 46}
spec: {paused: true}
status: {paused: true, conditions: [{type: Available, status: "False", reason: NoPodReady}]}
---
# Healthy: service monitor
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: web, namespace: shop, generation: 1}
spec: {endpoints: [{port: http}], selector: {}}
---
# Healthy: ready scaler
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: worker, namespace: shop, generation: 1}
status:
  hpaName: keda-hpa-worker
  conditions:
  - {type: Ready, status: "True", reason: ScaledObjectReady, message: ScaledObject is defined correctly and is ready for scaling}
  - {type: Active, status: "False", reason: ScalerNotActive, message: Scaling is not performed because triggers are not active}
  - {type: Fallback, status: "False", reason: NoFallbackFound}
  - {type: Paused, status: Unknown}
---
# Progressing: scaler not reconciled yet
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: worker, namespace: shop, generation: 1}
status: {conditions: [{type: Ready, status: Unknown}, {type: Active, status: Unknown}]}
---
# Degraded: scaler with invalid triggers
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: worker, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Ready, status: "False", reason: ScaledObjectCheckFailed, message: ScaledObject doesn't have correct triggers specification}
  - {type: Active, status: "False", reason: ScalerNotActive}
---
# Degraded: scaler in fallback
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: worker, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Ready, status: "True", reason: ScaledObjectReady}
  - {type: Fallback, status: "True", reason: FallbackExists, message: At least one trigger is falling back on this scaled object}
---
# Healthy: paused scaler
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata: {name: batch, namespace: shop, generation: 1, annotations: {autoscaling.keda.sh/paused: "true"}}
status: {conditions: [{type: Ready, status: "False", reason: ScaledJobPaused}, {type: Paused, status: "True"}]}
---
# Healthy: trigger authentication
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata: {name: queue, namespace: shop, generation: 1}
---
# Healthy: ready HTTP scaler
apiVersion: http.keda.sh/v1alpha1
kind: HTTPScaledObject
metadata: {name: web, namespace: shop, generation: 1}
status: {conditions: [{type: Ready, status: "True", reason: HTTPScaledObjectIsReady, message: Finished object creation}]}
---
# Degraded: failed HTTP scaler
apiVersion: http.keda.sh/v1alpha1
kind: HTTPScaledObject
metadata: {name: web, namespace: shop, generation: 1}
status: {conditions: [{type: Ready, status: "False", reason: ErrorCreatingAppScaledObject, message: already exists}]}
---
# Healthy: synced external secret
apiVersion: external-secrets.io/v1
kind: ExternalSecret
metadata: {name: db, namespace: shop, generation: 1}
status:
  refreshTime: "2025-03-01T10:00:00Z"
  conditions: [{type: Ready, status: "True", reason: SecretSynced, message: secret synced}]
---
# Degraded: external secret not found
apiVersion: external-secrets.io/v1
kind: ExternalSecret
metadata: {name: db, namespace: shop, generation: 1}
status:
  conditions: [{type: Ready, status: "False", reason: SecretSyncedError, message: 'could not get secret data from provider: key /shop/db not found'}]
---
# Degraded: store authentication failed
apiVersion: external-secrets.io/v1
kind: ClusterSecretStore
metadata: {name: vault, generation: 1}
status: {capabilities: ReadWrite, conditions: [{type: Ready, status: "False", reason: InvalidProviderConfig, message: 'unable to log in with Kubernetes auth: 403'}]}
---
# Healthy: synced cluster external secret
apiVersion: external-secrets.io/v1
kind: ClusterExternalSecret
metadata: {name: pull, generation: 1}
status:
  conditions: [{type: NotReady, status: "True", message: one or more namespaces failed}, {type: Ready, status: "True"}]
  provisionedNamespaces: [shop]
---
# Degraded: cluster external secret failing in one namespace
apiVersion: external-secrets.io/v1beta1
kind: ClusterExternalSecret
metadata: {name: pull, generation: 1}
status:
  conditions: [{type: NotReady, status: "True", message: one or more namespaces failed}, {type: PartiallyReady, status: "True", message: one or more namespaces failed}]
  failedNamespaces: [{namespace: default, reason: external secret already exists in namespace}]
---
# Healthy: password generator
apiVersion: generators.external-secrets.io/v1alpha1
kind: Password
metadata: {name: db, namespace: shop, generation: 1}
---
# Healthy: ready Knative service
apiVersion: serving.knative.dev/v1
kind: Service
metadata: {name: hello, namespace: shop, generation: 2}
status:
  observedGeneration: 2
  url: https://hello.shop.example.com
  conditions:
  - {type: ConfigurationsReady, status: "True"}
  - {type: Ready, status: "True"}
  - {type: RoutesReady, status: "True"}
---
# Progressing: starting Knative service
apiVersion: serving.knative.dev/v1
kind: Service
metadata: {name: hello, namespace: shop, generation: 2}
status:
  observedGeneration: 2
  conditions:
  - {type: ConfigurationsReady, status: Unknown}
  - {type: Ready, status: Unknown, reason: RevisionMissing, message: 'Configuration "hello" is waiting for a Revision to become ready.'}
---
# Degraded: Knative service with a failed revision
apiVersion: serving.knative.dev/v1
kind: Service
metadata: {name: hello, namespace: shop, generation: 2}
status:
  observedGeneration: 2
  conditions:
  - {type: ConfigurationsReady, status: "False", reason: RevisionFailed}
  - {type: Ready, status: "False", reason: RevisionFailed, message: 'Revision "hello-00002" failed with message: Container failed with: exit status 1.'}
---
# Healthy: ready broker
apiVersion: eventing.knative.dev/v1
kind: Broker
metadata: {name: default, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Addressable, status: "True"}, {type: Ready, status: "True"}]}
---
# Degraded: trigger without its subscriber
apiVersion: eventing.knative.dev/v1
kind: Trigger
metadata: {name: orders, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "False", reason: 'Unable to get the Subscriber''s URI', message: 'services "orders" not found'}]}
---
# Healthy: ready subscription
apiVersion: messaging.knative.dev/v1
kind: Subscription
metadata: {name: orders, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "True"}]}
---
# Degraded: subscription with a missing reference
apiVersion: messaging.knative.dev/v1
kind: Subscription
metadata: {name: orders, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "False", reason: ChannelReferenceFailed, message: channel not found}]}
---
# Healthy: ready sequence
apiVersion: flows.knative.dev/v1
kind: Sequence
metadata: {name: orders, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "True"}]}
---
# Progressing: sequence being created
apiVersion: flows.knative.dev/v1
kind: Sequence
metadata: {name: orders, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: Unknown, reason: SubscriptionNotReady}]}
---
# Healthy: ready event source
apiVersion: sources.knative.dev/v1
kind: PingSource
metadata: {name: tick, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Deployed, status: "True"}, {type: Ready, status: "True"}]}
---
# Degraded: event source without a sink
apiVersion: sources.knative.dev/v1
kind: PingSource
metadata: {name: tick, namespace: shop, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "False", reason: NotFound, message: sink not found}]}
---
# Healthy: installed Knative
apiVersion: operator.knative.dev/v1beta1
kind: KnativeServing
metadata: {name: knative-serving, namespace: knative-serving, generation: 1}
status: {observedGeneration: 1, version: 1.16.0, conditions: [{type: Ready, status: "True"}]}
---
# Degraded: failed Knative installation
apiVersion: operator.knative.dev/v1beta1
kind: KnativeServing
metadata: {name: knative-serving, namespace: knative-serving, generation: 1}
status: {observedGeneration: 1, conditions: [{type: Ready, status: "False", reason: Error, message: 'Install failed with message: forbidden'}]}
---
# Progressing: scaler without metrics yet
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: worker, namespace: shop, generation: 1}
status:
  conditions:
  - {type: Ready, status: "False", reason: HPAMetricsUnavailable, message: 'ScaledObject is configured correctly but HPA is not healthy: FailedGetResourceMetric'}
  - {type: Fallback, status: "False", reason: NoFallbackFound}
