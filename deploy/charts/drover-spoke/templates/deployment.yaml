{{- if contains "@" .Values.proxy.url }}
{{- fail "`proxy.url` must not have credentials; put the URL in the key HTTPS_PROXY of the Secret `proxy.secret`" }}
{{- end }}
{{- $persistence := .Values.persistence }}
{{- $annotations := deepCopy .Values.podAnnotations }}
{{- with .Values.token }}
{{- /* A Pod reads the token only when it starts. */}}
{{- $_ := set $annotations "drover.dev/token-checksum" (trim . | sha256sum) }}
{{- end }}
{{- with .Values.websocketCA }}
{{- $_ := set $annotations "drover.dev/websocket-ca-checksum" (sha256sum .) }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: drover-spoke
  namespace: drover-system
  labels: {app: drover-spoke}
  {{ include "drover-spoke.keep" . }}
spec:
  replicas: 1
  minReadySeconds: {{ .Values.minReadySeconds }}
  progressDeadlineSeconds: {{ .Values.progressDeadlineSeconds }}
  {{- if $persistence.enabled }}
  # Only one spoke may use the volume at a time.
  strategy: {type: Recreate}
  {{- else }}
  # The old spoke runs until the new one is ready, so it can undo a bad image. The Lease lets only one of them act.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  {{- end }}
  selector:
    matchLabels: {app: drover-spoke}
  template:
    metadata:
      labels: {{ merge (dict "app" "drover-spoke") .Values.podLabels | toJson }}
      {{- with $annotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      serviceAccountName: drover-spoke
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
      {{- range . }}
      - name: {{ . | quote }}
      {{- end }}
      {{- end }}
      {{- range $field := list "tolerations" "nodeSelector" "affinity" }}
      {{- with get $.Values $field }}
      {{ $field }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
        {{- if and $persistence.enabled $persistence.fsGroup }}
        fsGroup: {{ int64 $persistence.fsGroup }}
        {{- end }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: spoke
        image: {{ include "drover-spoke.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        command: [/usr/local/bin/drover-spoke]
        args:
        - --cluster
        - {{ include "drover-spoke.cluster" . | quote }}
        - --identity
        - secret
        - --dir
        - /var/lib/drover-spoke/state
        - --metrics
        - ":9090"
        {{- with .Values.ageKeySecret }}
        - --age-key-secret
        - {{ . | quote }}
        {{- end }}
        {{- range $key, $sources := .Values.ageKeySources }}
        - {{ printf "--age-key-sources=%s=%s" $key (join "," $sources) | quote }}
        {{- end }}
        {{- with .Values.ask }}
        - {{ print "--ask=" . | quote }}
        {{- end }}
        {{- with .Values.keepalive }}
        - {{ print "--keepalive=" . | quote }}
        {{- end }}
        {{- if .Values.observe }}
        {{- if (.Values.clusterApi).enabled }}{{ fail "observe excludes clusterApi.enabled, which installs spokes" }}{{ end }}
        - --observe
        {{- end }}
        {{- if (.Values.clusterApi).enabled }}
        - --cluster-api
        - {{ print "--cluster-api-image=" (.Values.clusterApi.image | default (include "drover-spoke.image" .)) | quote }}
        {{- range .Values.clusterApi.imagePullSecrets }}
        - {{ print "--cluster-api-image-pull-secret=" . | quote }}
        {{- end }}
        {{- range .Values.clusterApi.tolerate }}
        - {{ print "--cluster-api-tolerate=" . | quote }}
        {{- end }}
        {{- if .Values.clusterApi.hostNetwork }}
        - --cluster-api-host-network
        {{- end }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ . | quote }}
        {{- end }}
        env:
        - name: DROVER_TOKEN
          valueFrom:
            secretKeyRef: {name: {{ .Values.tokenSecret | quote }}, key: token, optional: true}
        {{- range $name, $value := dict "HTTPS_PROXY" .Values.proxy.url "NO_PROXY" .Values.proxy.noProxy }}
        - name: {{ $name }}
          {{- if $value }}
          value: {{ $value | quote }}
          {{- else }}
          valueFrom:
            secretKeyRef: {name: {{ $.Values.proxy.secret | quote }}, key: {{ $name }}, optional: true}
          {{- end }}
        {{- end }}
        {{- if .Values.websocketCA }}
        - {name: DROVER_WEBSOCKET_CA, value: /etc/drover-websocket-ca/ca.crt}
        {{- end }}
        {{- range .Values.extraEnv }}
        - {{ toJson . }}
        {{- end }}
        ports:
        - {name: metrics, containerPort: 9090}
        # Neither probe depends on the hub. A restart takes three minutes without an answer, so that a busy node causes none.
        livenessProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 30
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 5
        terminationMessagePolicy: FallbackToLogsOnError
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        resources: {{ toJson .Values.resources }}
        volumeMounts:
        - {name: state, mountPath: /var/lib/drover-spoke}
        {{- if .Values.websocketCA }}
        - {name: websocket-ca, mountPath: /etc/drover-websocket-ca, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.extraContainers }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
      - name: state
        {{- if $persistence.enabled }}
        persistentVolumeClaim: {claimName: {{ $persistence.existingClaim | default "drover-spoke" | quote }}}
        {{- else }}
        emptyDir: {}
        {{- end }}
      {{- if .Values.websocketCA }}
      - {name: websocket-ca, configMap: {name: drover-websocket-ca}}
      {{- end }}
      {{- with .Values.extraVolumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
