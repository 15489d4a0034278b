{{- define "conf" -}}
daemon off;
pid /tmp/nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path /tmp/body;
  proxy_temp_path /tmp/proxy;
  fastcgi_temp_path /tmp/fastcgi;
  uwsgi_temp_path /tmp/uwsgi;
  scgi_temp_path /tmp/scgi;
  server {
    listen 8080;
    location = /nginx-health { return 200; }
    proxy_connect_timeout 2s;
    {{- range $path, $service := .Values.routes }}
    {{- if $service }}
    location {{ $path }} { proxy_pass http://{{ $service }}; }
    {{- end }}
    {{- end }}
  }
}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: gateway}
data:
  nginx.conf: | {{- include "conf" . | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: gateway}
spec:
  replicas: 1
  selector: {matchLabels: {app: gateway}}
  template:
    metadata:
      labels: {app: gateway}
      annotations: {checksum/config: {{ include "conf" . | sha256sum }}}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: nginx
        image: registry.example.com/nginx:1.30
        securityContext: {{ toJson .Values.securityContext }}
        ports: [{name: http, containerPort: 8080}]
        readinessProbe: {httpGet: {path: /nginx-health, port: http}, periodSeconds: 4, timeoutSeconds: 5}
        lifecycle: {preStop: {sleep: {seconds: 3}}}
        volumeMounts: [{name: conf, mountPath: /etc/nginx}]
      volumes: [{name: conf, configMap: {name: gateway}}]
---
apiVersion: v1
kind: Service
metadata: {name: gateway}
spec: {selector: {app: gateway}, ports: [{name: http, port: 80, targetPort: http}]}
