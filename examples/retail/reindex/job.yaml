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
        image: docker.io/library/busybox:1.37.0
        command: [/scripts/reindex.sh]
        env:
        - {name: CURRENCY, value: "${currency}"}
        volumeMounts:
        - {name: scripts, mountPath: /scripts, readOnly: true}
      volumes:
      - name: scripts
        configMap: {name: reindex, defaultMode: 0555}
