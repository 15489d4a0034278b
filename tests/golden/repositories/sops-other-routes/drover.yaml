apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: one, labels: {tier: edge}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: two}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: encoded}
spec:
  path: encoded
  namespace: shop
  targets: [{selector: {}}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: late}
spec:
  path: late
  namespace: shop
  targets: [{selector: {}}]
  variables: {late: "ENC[AES256_GCM,data:AAAA,iv:AAAA,tag:AAAA,type:str]"}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: early}
spec:
  path: early
  namespace: shop
  targets: [{selector: {}}]
  variables: {early: "ENC[AES256_GCM,data:AAAA,iv:AAAA,tag:AAAA,type:str]"}
  render: {helm: {values: {a: "${early}"}}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: inline}
spec:
  path: inline
  namespace: shop
  targets: [{selector: {}}]
  render: {helm: {values: {a: "ENC[AES256_GCM,data:AAAA,iv:AAAA,tag:AAAA,type:str]"}}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: override}
spec:
  path: override
  namespace: shop
  targets: [{selector: {}}]
  overrides: [{selector: {}, valuesFiles: [secret.yaml]}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: patched}
spec:
  path: patched
  namespace: shop
  targets: [{selector: {}}]
  patches: [{path: patch.yaml}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: app}
spec:
  path: app
  namespace: shop
  targets: [{selector: {}}]
