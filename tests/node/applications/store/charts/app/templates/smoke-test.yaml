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
        # It keeps asking, because on a busy machine the stand-in for a network plugin enforces a policy late.
        command: [sh, -ec, "for attempt in 1 2 3 4 5; do sleep 6; wget -O - http://proxy/readyz; done"]
{{- end }}
