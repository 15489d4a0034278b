tag: "1.0"
replicas: 2
memory: 128Mi
secret: redis
user: default
securityContext: {}
