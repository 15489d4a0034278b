apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: {{ .Values.report.schedule | quote }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          containers:
          - name: report
            image: registry.example.com/store:{{ .Values.tag }}
            args: [report]
            env: {{- include "env" . | indent 12 }}
