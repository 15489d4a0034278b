apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent, revision: {{ .Values.agent.revision | quote }}}}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      containers:
      - name: agent
        image: registry.example.com/busybox:1
        command: [sh, -c, "echo up 1 >/tmp/metrics; exec httpd -f -p 9100 -h /tmp {{ .Values.agent.flags }}"]
        readinessProbe: {tcpSocket: {port: 9100}, periodSeconds: 4, timeoutSeconds: 5}
