{{- $worker := .Values.worker }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: worker}
{{- if $worker.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: worker}
rules: [{apiGroups: [coordination.k8s.io], resources: [leases], verbs: {{ toJson $worker.verbs }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: worker}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: worker}
subjects: [{kind: ServiceAccount, name: worker, namespace: {{ .Release.Namespace }}}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: worker}
data: {config.json: {{ $worker.config | quote }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  replicas: 1
  strategy: {{ toJson $worker.strategy }}
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      serviceAccountName: worker
      terminationGracePeriodSeconds: {{ add $worker.drainSecs 30 }}
      containers:
      - name: worker
        image: registry.example.com/store:{{ $worker.tag | default .Values.tag }}
        args: [worker]
        env: {{- include "env" . | indent 8 }}
        - {name: DRAIN_SECS, value: {{ $worker.drainSecs | quote }}}
        {{- with $worker.lifetimeSecs }}
        - {name: LIFETIME_SECS, value: {{ quote . }}}
        {{- end }}
        volumeMounts: [{name: conf, mountPath: /etc/worker}]
      volumes: [{name: conf, configMap: {name: worker}}]
{{- end }}
