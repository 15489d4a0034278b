{{- define "env" }}
- {name: DB_PASSWORD, valueFrom: {secretKeyRef: {name: db-auth, key: password}}}
- {name: CREDENTIALS_REVISION, value: {{ .Values.credentialsRevision | quote }}}
{{- end }}
