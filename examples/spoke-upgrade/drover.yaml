# Upgrades the spokes themselves, in waves. Copy this file to a folder of your fleet's repository, and unpack the
# chart drover-spoke to `chart` beside it. See docs/guides/operating-spokes.md.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: drover-spoke}
spec:
  namespace: drover-system
  adopt: always                        # takes over from `drover cluster join`
  takeOverHelmRelease: drover-spoke    # and from `helm install drover-spoke`
  onRemoval: orphan
  rollout: spokes
  variables: {cluster: {}}
  render:
    helm:
      chart: ./chart
      values:
        clusterVariable: true
        image: {repository: registry.example.com/drover-spoke, tag: 0.6.0}
  targets: [{selector: {}}]
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: spokes}
spec:
  # The old spoke may be the one that reports Healthy. The soak shows that the new one stays connected.
  waves:
  - {name: canary, selector: {matchLabels: {canary: "true"}}, soak: 10m}
  - {name: rest, maxConcurrent: 10%, soak: 10m}
  onFailure: rollback
  # A new spoke that cannot connect restores the previous image.
  revertIfCutOff: 10m
