# The chart deploy/charts/drover-spoke with its default values; a test keeps the two equal. manifests.rs fills in the
# cluster's name, the image and the token's checksum.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: drover-spoke
  namespace: drover-system
  labels: {app: drover-spoke}
spec:
  replicas: 1
  minReadySeconds: 10
  progressDeadlineSeconds: 600
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: drover-spoke}
  template:
    metadata:
      labels: {app: drover-spoke}
    spec:
      serviceAccountName: drover-spoke
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: spoke
        imagePullPolicy: IfNotPresent
        command: [/usr/local/bin/drover-spoke]
        args: [--cluster, NAME, --identity, secret, --dir, /var/lib/drover-spoke/state, --metrics, ":9090"]
        env:
        - name: DROVER_TOKEN
          valueFrom:
            secretKeyRef: {name: drover-join, key: token, optional: true}
        - name: HTTPS_PROXY
          valueFrom:
            secretKeyRef: {name: drover-proxy, key: HTTPS_PROXY, optional: true}
        - name: NO_PROXY
          valueFrom:
            secretKeyRef: {name: drover-proxy, key: NO_PROXY, optional: true}
        ports:
        - {name: metrics, containerPort: 9090}
        livenessProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 30
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 5
        terminationMessagePolicy: FallbackToLogsOnError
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
        emptyDir: {}
