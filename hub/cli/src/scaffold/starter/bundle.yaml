# yaml-language-server: $schema=../.drover/schema.json
# A bundle deploys its folder: plain manifests, a kustomization or a Helm chart.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata:
  name: hello
spec:
  namespace: hello                 # created if it is missing
  variables:                       # only these names are replaced in the manifests
    replicas: {default: 1}
  targets:
  - selector: {}                   # all clusters; or {matchLabels: {env: staging}}
