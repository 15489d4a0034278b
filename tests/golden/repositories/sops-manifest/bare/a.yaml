apiVersion: v1
kind: Secret
metadata:
    name: login
stringData:
    password: ENC[AES256_GCM,data:PA==,iv:vFho73jRnqDwnS8sTI6v8yQAlYmJariw0+D5JDnX+50=,tag:fDTwi4kUD5sCsnE+jfkYog==,type:str]
