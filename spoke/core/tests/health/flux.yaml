# Healthy: applied kustomization
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: podinfo, namespace: flux-system, generation: 2}
spec: {interval: 10m, path: ./kustomize, prune: true}
status:
  observedGeneration: 2
  lastAppliedRevision: main@sha1:5a2ec53f
  conditions:
  - {type: Ready, status: "True", reason: ReconciliationSucceeded, message: 'Applied revision: main@sha1:5a2ec53f', observedGeneration: 2}
---
# Progressing: kustomization being applied
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: podinfo, namespace: flux-system, generation: 2}
status:
  observedGeneration: 2
  conditions:
  - {type: Reconciling, status: "True", reason: Progressing, message: Running health checks for revision main@sha1:5a2ec53f with a timeout of 1m, observedGeneration: 2}
  - {type: Ready, status: Unknown, reason: Progressing, message: Reconciliation in progress, observedGeneration: 2}
---
# Progressing: kustomization waiting for a dependency
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps, namespace: flux-system, generation: 2}
status:
  observedGeneration: 2
  conditions:
  - {type: Ready, status: "False", reason: DependencyNotReady, message: dependency 'flux-system/infra' is not ready, observedGeneration: 2}
---
# Degraded: kustomization that never succeeded, so its generation is unobserved
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: podinfo, namespace: flux-system, generation: 1}
status:
  observedGeneration: -1
  conditions:
  - {type: Reconciling, status: "True", reason: ProgressingWithRetry, message: 'Source artifact not found, retrying in 30s', observedGeneration: 1}
  - {type: Ready, status: "False", reason: ArtifactFailed, message: 'GitRepository.source.toolkit.fluxcd.io "podinfo" not found', observedGeneration: 1}
---
# Degraded: stalled kustomization
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: podinfo, namespace: flux-system, generation: 1}
status:
  observedGeneration: 1
  conditions:
  - {type: Stalled, status: "True", reason: InvalidCELExpression, message: 'failed to create status evaluator', observedGeneration: 1}
  - {type: Ready, status: "False", reason: InvalidCELExpression, message: 'failed to create status evaluator', observedGeneration: 1}
---
# Healthy: suspended kustomization
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: podinfo, namespace: flux-system, generation: 3}
spec: {suspend: true}
status:
  observedGeneration: 2
  conditions: [{type: Ready, status: "False", reason: BuildFailed, message: kustomize build failed, observedGeneration: 2}]
---
# Progressing: kustomization with a changed spec
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: podinfo, namespace: flux-system, generation: 3}
status:
  observedGeneration: 2
  conditions: [{type: Ready, status: "True", reason: ReconciliationSucceeded, message: 'Applied revision: main@sha1:5a2ec53f', observedGeneration: 2}]
---
# Healthy: ready Helm release
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: podinfo, namespace: apps, generation: 4}
status:
  observedGeneration: 4
  conditions:
  - {type: Ready, status: "True", reason: UpgradeSucceeded, message: 'Helm upgrade succeeded for release apps/podinfo.v2 with chart podinfo@6.7.0', observedGeneration: 4}
  - {type: Released, status: "True", reason: UpgradeSucceeded, observedGeneration: 4}
---
# Degraded: Helm release out of retries
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: podinfo, namespace: apps, generation: 4}
status:
  observedGeneration: 4
  conditions:
  - {type: Stalled, status: "True", reason: RetriesExceeded, message: Failed to install after 1 attempt(s), observedGeneration: 4}
  - {type: Ready, status: "False", reason: InstallFailed, message: 'Helm install failed for release apps/podinfo: context deadline exceeded', observedGeneration: 4}
---
# Progressing: Helm release upgrading to a new chart
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: podinfo, namespace: apps, generation: 4}
status:
  observedGeneration: 4
  conditions:
  - {type: Reconciling, status: "True", reason: Progressing, message: Running 'upgrade' action with timeout of 5m0s, observedGeneration: 4}
  - {type: Ready, status: "True", reason: UpgradeSucceeded, message: Helm upgrade succeeded, observedGeneration: 4}
---
# Healthy: ready repository
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: podinfo, namespace: flux-system, generation: 1}
status:
  observedGeneration: 1
  conditions:
  - {type: Ready, status: "True", reason: Succeeded, message: "stored artifact for revision 'main@sha1:5a2ec53f'", observedGeneration: 1}
  - {type: ArtifactInStorage, status: "True", reason: Succeeded, observedGeneration: 1}
---
# Degraded: repository authentication failed
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: podinfo, namespace: flux-system, generation: 1}
status:
  observedGeneration: -1
  conditions:
  - {type: FetchFailed, status: "True", reason: GitOperationFailed, message: 'failed to checkout and determine revision: authentication required', observedGeneration: 1}
  - {type: Ready, status: "False", reason: GitOperationFailed, message: 'failed to checkout and determine revision: authentication required', observedGeneration: 1}
---
# Healthy: OCI Helm repository
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata: {name: podinfo, namespace: flux-system, generation: 1}
spec: {type: oci, url: oci://ghcr.io/stefanprodan/charts}
---
# Degraded: chart fetch failed
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata: {name: podinfo, namespace: flux-system, generation: 1}
spec: {url: https://charts.example.com}
status:
  observedGeneration: 1
  conditions: [{type: Ready, status: "False", reason: Failed, message: 'failed to fetch Helm repository index: 404 Not Found', observedGeneration: 1}]
---
# Healthy: ready image policy
apiVersion: image.toolkit.fluxcd.io/v1
kind: ImagePolicy
metadata: {name: podinfo, namespace: flux-system, generation: 1}
status:
  observedGeneration: 1
  latestRef: {name: ghcr.io/stefanprodan/podinfo, tag: 6.7.0}
  conditions: [{type: Ready, status: "True", reason: Succeeded, message: Latest image tag for ghcr.io/stefanprodan/podinfo resolved to 6.7.0, observedGeneration: 1}]
---
# Degraded: image repository not found
apiVersion: image.toolkit.fluxcd.io/v1
kind: ImageRepository
metadata: {name: podinfo, namespace: flux-system, generation: 1}
status:
  observedGeneration: 1
  conditions: [{type: Ready, status: "False", reason: ReadOperationFailed, message: '404 Not Found', observedGeneration: 1}]
---
# Healthy: ready receiver
apiVersion: notification.toolkit.fluxcd.io/v1
kind: Receiver
metadata: {name: github, namespace: flux-system, generation: 1}
status:
  observedGeneration: 1
  webhookPath: /hook/bed6d00b
  conditions: [{type: Ready, status: "True", reason: Succeeded, message: 'Receiver initialized for path: /hook/bed6d00b', observedGeneration: 1}]
---
# Degraded: receiver without its token
apiVersion: notification.toolkit.fluxcd.io/v1
kind: Receiver
metadata: {name: github, namespace: flux-system, generation: 1}
status:
  conditions: [{type: Ready, status: "False", reason: TokenNotFound, message: 'secrets "token" not found', observedGeneration: 1}]
---
# Healthy: notification provider without a status
apiVersion: notification.toolkit.fluxcd.io/v1beta3
kind: Provider
metadata: {name: slack, namespace: flux-system, generation: 1}
spec: {type: slack}
---
# Degraded: old alert version with a status
apiVersion: notification.toolkit.fluxcd.io/v1beta2
kind: Alert
metadata: {name: slack, namespace: flux-system, generation: 1}
status:
  observedGeneration: 1
  conditions: [{type: Ready, status: "False", reason: ValidationFailed, message: provider not found, observedGeneration: 1}]
---
# Healthy: ready Flux instance
apiVersion: fluxcd.controlplane.io/v1
kind: FluxInstance
metadata: {name: flux, namespace: flux-system, generation: 1}
status:
  conditions: [{type: Ready, status: "True", reason: ReconciliationSucceeded, message: Reconciliation finished in 1s, observedGeneration: 1}]
---
# Healthy: disabled resource set
apiVersion: fluxcd.controlplane.io/v1
kind: ResourceSet
metadata: {name: apps, namespace: apps, generation: 1, annotations: {fluxcd.controlplane.io/reconcile: disabled}}
status:
  conditions: [{type: Ready, status: "False", reason: BuildFailed, message: failed to build resources, observedGeneration: 1}]
---
# Degraded: failed resource set
apiVersion: fluxcd.controlplane.io/v1
kind: ResourceSet
metadata: {name: apps, namespace: apps, generation: 1}
status:
  conditions: [{type: Ready, status: "False", reason: BuildFailed, message: failed to build resources, observedGeneration: 1}]
---
# Degraded: image policy with a missing dependency
apiVersion: image.toolkit.fluxcd.io/v1
kind: ImagePolicy
metadata: {name: podinfo, namespace: flux-system, generation: 2}
status:
  conditions:
  - {type: Reconciling, status: "True", reason: ProgressingWithRetry, message: 'processing object: new generation 1 -> 2', observedGeneration: 2}
  - {type: Ready, status: "False", reason: DependencyNotReady, message: 'referenced ImageRepository does not exist: ImageRepository.image.toolkit.fluxcd.io "podinfo-faulty" not found', observedGeneration: 2}
