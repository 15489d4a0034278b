apiVersion: v1
kind: ServiceAccount
metadata:
  name: storefront
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: storefront
  labels: {app: storefront}
spec:
  replicas: ${replicas|int}
  selector:
    matchLabels: {app: storefront}
  template:
    metadata:
      labels: {app: storefront}
    spec:
      serviceAccountName: storefront
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: web
        image: ${registry}/nginx-unprivileged:1.27.0
        ports:
        - {name: http, containerPort: 8080}
        env:
        - {name: STORE_ID, value: "${storeId}"}
        - {name: LOG_LEVEL, value: "${logLevel}"}
        resources:
          requests: {cpu: 50m, memory: 64Mi}
          limits: {memory: 128Mi}
        volumeMounts:
        - {name: config, mountPath: /etc/storefront, readOnly: true}
      volumes:
      # This ConfigMap is bound per cluster, so the pods restart when its bound content changes.
      - name: config
        configMap: {name: storefront}
