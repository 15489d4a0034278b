apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: farewell, namespace: shop, annotations: {helm.sh/hook: pre-delete}}
