{{- if ne (len (required "set a password" .Values.password)) 13 }}{{ fail "13 characters are needed" }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: app}
data:
  plain: text
  kinds: {{ kindOf .Values.password }} {{ kindOf .Values.port }} {{ kindOf .Values.enabled }}
  hashed: {{ sha256sum .Values.password | quote }}
