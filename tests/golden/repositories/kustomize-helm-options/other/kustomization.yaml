namespace: other
resources: [../base]
