namespace: outer
namePrefix: p-
resources: [../base]
