image:
  repository: ghcr.io/stefanprodan/podinfo
  tag: ""                          # defaults to the chart's appVersion
storeId: ""
tills: 4
