apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  a: {{ .Capabilities.APIVersions.Has "policy/v1beta1" | quote }}
