{{- if (.Values.backup).enabled }}
{{- /* The defaults are repeated here because `helm upgrade --reuse-values` does not read the new values.yaml. */}}
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "256Mi") }}
{{- $backup := mergeOverwrite (dict "schedule" "17 2 * * *" "keep" 14 "resources" $resources) .Values.backup }}
{{- if not $backup.ageRecipients }}
{{- fail "a backup contains the hub's keys; set backup.ageRecipients to the public keys to encrypt it for" }}
{{- end }}
{{- if not $backup.volume }}
{{- fail "set backup.volume to where the backups go, such as {persistentVolumeClaim: {claimName: drover-backups}}" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  # Kubernetes allows a CronJob's name 52 characters.
  name: {{ include "hub.name" . | trunc 45 | trimSuffix "-" }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "hub.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A Job that hangs would prevent all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          # Not the replicas' labels, which the Services and the disruption budget select.
          labels:
            app.kubernetes.io/name: drover-hub-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {{- include "hub.podSecurityContext" . | nindent 12 }}
          {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" }}
          {{- with get $.Values $field }}
          {{ $field }}: {{ toJson . }}
          {{- end }}
          {{- end }}
          containers:
          - name: backup
            image: {{ include "hub.image" . }}
            imagePullPolicy: {{ .Values.image.pullPolicy }}
            command: [/usr/local/bin/drover, hub, backup]
            args:
            - /backups
            - --keep={{ int $backup.keep }}
            {{- range $backup.ageRecipients }}
            - {{ printf "--age-recipient=%s" . | quote }}
            {{- end }}
            - --reason=scheduled backup
            env:
            - {name: DROVER_CONTEXT, value: /run/drover/context.json}
            - {name: XDG_CACHE_HOME, value: /tmp}
            resources: {{- toYaml $backup.resources | nindent 14 }}
            securityContext:
              allowPrivilegeEscalation: false
              readOnlyRootFilesystem: true
              capabilities: {drop: [ALL]}
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {name: backups, mountPath: /backups}
            - {name: context, mountPath: /run/drover, readOnly: true}
            - {name: tmp, mountPath: /tmp}
          volumes:
          - {{ merge (dict "name" "backups") $backup.volume | toJson }}
          - name: context
            secret:
              secretName: {{ required "set backup.contextSecret to a Secret with an admin's context.json" $backup.contextSecret | quote }}
              defaultMode: 288
          - {name: tmp, emptyDir: {}}
{{- end }}
