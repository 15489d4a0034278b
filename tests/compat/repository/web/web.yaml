apiVersion: v1
kind: ConfigMap
metadata:
  name: settings-${tenant}
  labels: {app: web}
  annotations: {drover.dev/prune: confirm, drover.dev/replace: recreate}
data: {domain: "${domain}", cluster: "${cluster.name}", debug: "${debug}"}
---
apiVersion: v1
kind: Secret
metadata: {name: login, annotations: {drover.dev/apply: createOnly}}
stringData: {password: fixture}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}, annotations: {drover.dev/order: "1"}}
spec:
  replicas: ${size|int}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: web, image: "example.com/web:1", envFrom: [{configMapRef: {name: "settings-${tenant}"}}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {drover.dev/hook: pre}}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: migrate, image: "example.com/web:1"}]
