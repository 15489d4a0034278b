{{- $name := include "hub.name" . }}
{{- $listen := .Values.listenAddress }}
{{- $web := .Values.web }}
{{- $websocket := include "hub.websocket" . | fromJson }}
{{- $url := required "set source.url to the fleet's Git repository" .Values.source.url }}
{{- if and .Values.source.credentials (not (hasKey .Values.credentials .Values.source.credentials)) }}
{{- fail (printf "source.credentials is %[1]q; also set credentials.%[1]s to the name of its Secret" .Values.source.credentials) }}
{{- end }}
{{- if and .Values.source.decryptionKey (not (hasKey .Values.credentials .Values.source.decryptionKey)) }}
{{- fail (printf "source.decryptionKey is %[1]q; also set credentials.%[1]s to the name of its Secret" .Values.source.decryptionKey) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "hub.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No replica is ready before a majority runs, so they must start together. Updates still go one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "hub.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "hub.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations: {{- merge (dict "kubectl.kubernetes.io/default-container" "hub") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      securityContext: {{- include "hub.podSecurityContext" . | nindent 8 }}
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
      {{- with get $.Values $field }}
      {{ $field }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        {{- $pods := dict "matchLabels" (include "hub.selector" . | fromYaml) | toJson }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 50
            podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, labelSelector: {{ $pods }}}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $pods }}}
          {{- else }}
          - weight: 100
            podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ $pods }}}
          {{- end }}
        {{- end }}
      initContainers:
      {{- with .Values.extraInitContainers }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      - name: bootstrap
        {{- include "hub.container" . | nindent 8 }}
        command: [/usr/local/bin/drover-hub, bootstrap]
        args:
        - --dir=/var/lib/drover-hub/hub
        - {{ printf "--advertise=%s" (include "hub.advertise" .) | quote }}
        - --peer-address=$(POD_NAME).{{ include "hub.peerDomain" . }}:7443
        - --peers={{ include "hub.peers" . }}
        - --index=$(POD_INDEX)
        - "--listen={{ $listen }}:7444"
        - --secret-file=/run/drover-hub/bootstrap/secret
        {{- if not .Values.bootstrap.createHub }}
        - --no-create
        {{- end }}
        {{- if .Values.bootstrap.caSecret }}
        - --ca-cert=/run/drover-hub/ca/tls.crt
        - --ca-key=/run/drover-hub/ca/tls.key
        {{- end }}
        volumeMounts:
        - {name: data, mountPath: /var/lib/drover-hub}
        - {name: tmp, mountPath: /tmp}
        - {name: bootstrap, mountPath: /run/drover-hub/bootstrap, readOnly: true}
        {{- if .Values.bootstrap.caSecret }}
        - {name: ca, mountPath: /run/drover-hub/ca, readOnly: true}
        {{- end }}
      containers:
      - name: hub
        {{- include "hub.container" . | nindent 8 }}
        command: [/usr/local/bin/drover-hub, run]
        args:
        - --dir=/var/lib/drover-hub/hub
        - "--listen={{ $listen }}:7443"
        - --peer-address=$(POD_NAME).{{ include "hub.peerDomain" . }}:7443
        - "--bootstrap-listen={{ $listen }}:7444"
        - --bootstrap-secret-file=/run/drover-hub/bootstrap/secret
        - "--metrics={{ $listen }}:9090"
        - {{ printf "--source=%s" $url | quote }}
        - {{ printf "--ref=%s" .Values.source.ref | quote }}
        {{- with .Values.source.path }}
        - {{ printf "--path=%s" . | quote }}
        {{- end }}
        {{- if .Values.credentials }}
        - --credentials-dir=/run/drover-hub/credentials
        {{- end }}
        {{- with .Values.source.credentials }}
        - --credentials={{ . }}
        {{- end }}
        {{- with .Values.source.decryptionKey }}
        - --decryption-key={{ . }}
        {{- end }}
        {{- if .Values.webhooks.secret }}
        - "--hooks={{ $listen }}:8081"
        - --hook-secret-file=/run/drover-hub/webhooks/webhook
        {{- end }}
        {{- if $websocket }}
        - "--websocket={{ $listen }}:8082"
        {{- end }}
        {{- if $websocket.tlsSecret }}
        - --websocket-tls=/run/drover-hub/websocket/tls.crt,/run/drover-hub/websocket/tls.key
        {{- end }}
        {{- if $web.enabled }}
        - "--web={{ empty $web.host | ternary "127.0.0.1" $listen }}:8080"
        {{- with $web.host }}
        - --web-url=https://{{ . }}
        {{- end }}
        {{- with $web.oidc.issuer }}
        - {{ printf "--oidc-issuer=%s" . | quote }}
        - {{ printf "--oidc-client-id=%s" (required "web.oidc.issuer needs web.oidc.clientId" $web.oidc.clientId) | quote }}
        {{- if $web.oidc.secret }}
        - --oidc-client-secret-file=/run/drover-hub/oidc/client-secret
        {{- end }}
        {{- end }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
        ports:
        - {name: hub, containerPort: 7443}
        - {name: bootstrap, containerPort: 7444}
        - {name: metrics, containerPort: 9090}
        {{- if $web.enabled }}
        - {name: web, containerPort: 8080}
        {{- end }}
        {{- if .Values.webhooks.secret }}
        - {name: hooks, containerPort: 8081}
        {{- end }}
        {{- if $websocket }}
        - {name: websocket, containerPort: 8082}
        {{- end }}
        # Services keep sending connections to a terminating Pod until every node has learnt of it.
        lifecycle:
          preStop: {sleep: {seconds: 5}}
        # A large fleet's log takes a while to replay.
        startupProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 2
          failureThreshold: 300
        livenessProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 15
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 5
          timeoutSeconds: 3
        volumeMounts:
        - {name: data, mountPath: /var/lib/drover-hub}
        - {name: tmp, mountPath: /tmp}
        - {name: bootstrap, mountPath: /run/drover-hub/bootstrap, readOnly: true}
        {{- range $folder, $_ := .Values.credentials }}
        - {name: credentials-{{ $folder }}, mountPath: /run/drover-hub/credentials/{{ $folder }}, readOnly: true}
        {{- end }}
        {{- if .Values.webhooks.secret }}
        - {name: webhooks, mountPath: /run/drover-hub/webhooks, readOnly: true}
        {{- end }}
        {{- if $web.oidc.secret }}
        - {name: oidc, mountPath: /run/drover-hub/oidc, readOnly: true}
        {{- end }}
        {{- if $websocket.tlsSecret }}
        - {name: websocket, mountPath: /run/drover-hub/websocket, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.extraContainers }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
      - {name: tmp, emptyDir: {}}
      # Secrets are mounted under /run, because sandboxed fetches may read /etc. The hub refuses those that every user can
      # read, hence mode 0440 (288).
      {{- $secrets := dict "bootstrap" (include "hub.bootstrapSecret" .) "webhooks" .Values.webhooks.secret "oidc" $web.oidc.secret }}
      {{- $_ := set $secrets "websocket" $websocket.tlsSecret }}
      {{- range $folder, $secret := .Values.credentials }}
      {{- $_ := set $secrets (printf "credentials-%s" $folder) $secret }}
      {{- end }}
      {{- range $volume, $secret := $secrets }}
      {{- if $secret }}
      - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}, defaultMode: 288}}
      {{- end }}
      {{- end }}
      {{- with .Values.bootstrap.caSecret }}
      # Optional, because only the creation of the hub reads it.
      - {name: ca, secret: {secretName: {{ quote . }}, defaultMode: 288, optional: true}}
      {{- end }}
      {{- with .Values.extraVolumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.persistence.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests:
          storage: {{ .Values.persistence.size }}
