apiVersion: batch/v1
kind: Job
metadata:
  name: smoke-test
  annotations:
    drover.dev/hook: post
    drover.dev/hook-delete: succeeded   # a failed Job stays, with its logs
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 120
  template:
    # No `app: web` label, or the Service would select this Pod too.
    spec:
      restartPolicy: Never
      containers:
      - name: test
        image: docker.io/library/busybox:1.37
        command: [sh, -c, "wget -T 5 -O - http://web/ | grep Welcome"]
