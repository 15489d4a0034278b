apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data:
  a: Encrypted values start with ENC[AES256_GCM,data:...]
