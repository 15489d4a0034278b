a: ENC[AES256_GCM,data:AAAA,iv:AAAA,tag:AAAA,type:str]
