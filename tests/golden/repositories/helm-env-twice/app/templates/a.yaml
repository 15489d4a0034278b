apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers:
  - name: web
    image: first
    image: last
    env: [{name: A, value: first}, {name: A, value: last}]
