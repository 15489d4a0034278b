apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  a: {{ .Capabilities.APIVersions.Has "x.example/v1" | quote }}
