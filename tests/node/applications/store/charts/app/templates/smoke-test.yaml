{{- if .Values.smokeTest }}
apiVersion: batch/v1
kind: Job
metadata:
  name: smoke-test
  annotations: {helm.sh/hook: post-upgrade, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  backoffLimit: 1
  activeDeadlineSeconds: 60
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: test
        image: registry.example.com/busybox:1
        command: [sh, -c, "sleep 8; wget -O - http://proxy/readyz"]
{{- end }}
