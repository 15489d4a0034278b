# A Drover spoke with cluster-admin permissions; restricted.yaml has a least-privilege one. Replace EDIT with your image tag
# and the cluster's name.
apiVersion: v1
kind: Namespace
metadata:
  name: drover-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: drover-spoke
  namespace: drover-system
---
# Bundles can contain any kind in any namespace, including roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: drover-spoke
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: cluster-admin
subjects:
- kind: ServiceAccount
  name: drover-spoke
  namespace: drover-system
---
# Holds the spoke's key and certificate. The ledger is stored in Secrets in drover-system; compressed content beyond
# 8 MiB is stored here.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: drover-spoke
  namespace: drover-system
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: drover-spoke
  namespace: drover-system
  labels: {app: drover-spoke}
spec:
  replicas: 1
  strategy: {type: Recreate}       # only one spoke may use the directory and the cluster name at a time
  selector:
    matchLabels: {app: drover-spoke}
  template:
    metadata:
      labels: {app: drover-spoke}
    spec:
      serviceAccountName: drover-spoke
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: spoke
        image: registry.example.com/drover-spoke:EDIT
        command: [/usr/local/bin/drover-spoke]
        args: [--dir, /var/lib/drover-spoke/state, --cluster, EDIT, --metrics, ":9090"]
        ports:
        - {name: metrics, containerPort: 9090}
        # Neither probe depends on the hub. A restart takes three minutes without an answer, so that a busy node causes none.
        livenessProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 30
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 5
        env:
        # Needed only for the first join.
        - name: DROVER_TOKEN
          valueFrom:
            secretKeyRef: {name: drover-join, key: token, optional: true}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        resources:
          requests: {cpu: 20m, memory: 64Mi}
          limits: {memory: 256Mi}
        volumeMounts:
        - {name: state, mountPath: /var/lib/drover-spoke}
      volumes:
      - name: state
        persistentVolumeClaim: {claimName: drover-spoke}
