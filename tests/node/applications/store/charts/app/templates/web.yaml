{{- $web := .Values.web }}
apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ $web.name }}}
spec:
  strategy: {{ toJson $web.strategy }}
  selector: {matchLabels: {app: web, instance: {{ $web.name }}}}
  template:
    metadata: {labels: {app: web, instance: {{ $web.name }}, tier: {{ $web.tier }}}}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add $web.preStopSecs 5 }}
      {{- with $web.requiredNode }}
      tolerations: [{key: dedicated, value: {{ . }}}]
      nodeSelector: {kubernetes.io/hostname: {{ . }}}
      {{- end }}
      {{- with $web.preferredNode }}
      tolerations: [{key: dedicated, value: {{ . }}}]
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [{{ . }}]}]}
      {{- end }}
      initContainers:
      - name: wait-for-db
        image: registry.example.com/busybox:1
        command: [sh, -c, "until nc -w 2 db 5432 -e true; do sleep 3; done"]
      - name: log-shipper
        image: registry.example.com/busybox:1
        restartPolicy: Always
        command: [sh, -c, {{ printf "trap 'exit 0' TERM; (%s) & wait $!" $web.sidecar | quote }}]
        volumeMounts: [{name: logs, mountPath: /var/log/store}]
      containers:
      - name: web
        image: registry.example.com/store:{{ .Values.tag }}
        args: [web]
        env: {{- include "env" . | indent 8 }}
        - {name: WARMUP_SECS, value: {{ $web.warmupSecs | quote }}}
        {{- with $web.secretKey }}
        - {name: PAYMENT_KEY, valueFrom: {secretKeyRef: {name: db-auth, key: {{ . }}}}}
        {{- end }}
        ports: [{name: {{ $web.portName }}, containerPort: 8080}]
        startupProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 60}
        readinessProbe: {httpGet: {path: /readyz, port: 8080}, periodSeconds: 3, timeoutSeconds: 5}
        livenessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 20, timeoutSeconds: 10}
        lifecycle: {preStop: {sleep: {seconds: {{ $web.preStopSecs }}}}}
        resources: {requests: {memory: 32Mi, cpu: {{ $web.cpu }}}, limits: {memory: 64Mi}}
        volumeMounts: [{name: logs, mountPath: /var/log/store}]
      volumes: [{name: logs, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports:
  - name: {{ $web.portName }}
    port: {{ $web.servicePort }}
    targetPort: {{ $web.targetPort | default $web.portName }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: {{ $web.name }}}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $web.name }}}
  minReplicas: {{ $web.minReplicas }}
  maxReplicas: 6
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 80}}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{podSelector: {matchLabels: {app: {{ .Values.allowFrom }}}}}]}]
