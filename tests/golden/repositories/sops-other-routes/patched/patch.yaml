apiVersion: v1
kind: ConfigMap
metadata: {name: patched}
data:
  a: ENC[AES256_GCM,data:AAAA,iv:AAAA,tag:AAAA,type:str]
