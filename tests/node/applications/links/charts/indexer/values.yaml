tag: "1.0"
user: default
livenessPath: /healthz
securityContext: {}
searchService: false
backfill: false
