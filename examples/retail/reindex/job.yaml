apiVersion: v1
kind: ConfigMap
metadata:
  name: reindex
data:
  # Drover binds storeId, and leaves the shell's own ${…} unchanged.
  reindex.sh: |
    #!/bin/sh
    set -eu
    for part in ${PARTS:-products prices stock}; do
      echo "${part%s} index of store ${storeId}, attempt ${ATTEMPT:=1} of ${ATTEMPTS_MAX:-3}"
    done
---
apiVersion: batch/v1
kind: Job
metadata:
  name: reindex
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {app: reindex}
    spec:
      restartPolicy: Never
      containers:
      - name: reindex
        image: registry.k8s.io/pause:3.10
        command: [/scripts/reindex.sh]
        env:
        - {name: CURRENCY, value: "${currency}"}
        volumeMounts:
        - {name: scripts, mountPath: /scripts, readOnly: true}
      volumes:
      - name: scripts
        configMap: {name: reindex, defaultMode: 0555}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: reindex-nightly
spec:
  schedule: "30 1 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
          - name: reindex
            image: registry.k8s.io/pause:3.10
            command: [/scripts/reindex.sh]
            volumeMounts:
            - {name: scripts, mountPath: /scripts, readOnly: true}
          volumes:
          - name: scripts
            configMap: {name: reindex, defaultMode: 0555}
