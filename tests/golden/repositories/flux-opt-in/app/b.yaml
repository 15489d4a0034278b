apiVersion: v1
kind: ConfigMap
metadata: {name: script, labels: {kustomize.toolkit.fluxcd.io/substitute: disabled}}
data:
  a: ${SIZE}
