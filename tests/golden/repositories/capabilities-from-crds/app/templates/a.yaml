apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  own: {{ .Capabilities.APIVersions.Has "own.example/v1/Thing" | quote }}
  sub: {{ .Capabilities.APIVersions.Has "sub.example/v1" | quote }}
  disabled: {{ .Capabilities.APIVersions.Has "disabled.example/v1" | quote }}
  direct: {{ .Capabilities.APIVersions.Has "direct.example/v1" | quote }}
  indirect: {{ .Capabilities.APIVersions.Has "indirect.example/v1/Thing" | quote }}
  removed: {{ .Capabilities.APIVersions.Has "policy/v1beta1" | quote }}
  future: {{ .Capabilities.APIVersions.Has "resource.k8s.io/v1" | quote }}
