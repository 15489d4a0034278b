apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: ${replicas|int}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: registry.k8s.io/pause:3.10
        envFrom: [{configMapRef: {name: web}}]
