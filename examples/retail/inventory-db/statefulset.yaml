apiVersion: v1
kind: Service
metadata:
  name: inventory-db
spec:
  clusterIP: None
  selector: {app: inventory-db}
  ports:
  - {name: postgres, port: 5432, targetPort: postgres}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: inventory-db
  labels: {app: inventory-db}
spec:
  serviceName: inventory-db
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: inventory-db}
  template:
    metadata:
      labels: {app: inventory-db}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: postgres
        image: registry.k8s.io/pause:3.10
        args: ["--cluster=${cluster.name}", "--region=${region}"]
        ports:
        - {name: postgres, containerPort: 5432}
        volumeMounts:
        - {name: data, mountPath: /var/lib/postgresql/data}
        - {name: scripts, mountPath: /docker-entrypoint-initdb.d, readOnly: true}
      volumes:
      - {name: data, emptyDir: {sizeLimit: 1Gi}}
      - {name: scripts, configMap: {name: inventory-db-scripts, defaultMode: 0555}}   # octal, as kubectl reads it
