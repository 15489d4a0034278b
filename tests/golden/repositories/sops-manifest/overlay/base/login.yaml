apiVersion: v1
kind: Secret
metadata:
    name: login
stringData:
    password: ENC[AES256_GCM,data:PA==,iv:vFho73jRnqDwnS8sTI6v8yQAlYmJariw0+D5JDnX+50=,tag:fDTwi4kUD5sCsnE+jfkYog==,type:str]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBsa3c1cDAxaVlyWmJnM1dP
            UXhQTSt4T2dwT1NDTnhBSlI3azBSNjV5NEY4CkorOWhaWFV3ZkV3a0VVb0ZpVyty
            cTBoVG0vem5IUytoQlF1VkZzY20xYk0KLS0tIEFrUjlFZzBIYlhKcjZFcG1zK0NF
            UVdXV1NzL200UkhjY3JibzFBdXFLMmsKeGqyUlCwtFcXnuVZT4MfkGevroyQGLBf
            ZGXRsSoFDyko4o6u24GvJz1+j5ykeiwFr6PUDjNG7wETOVqJq75JNQ==
            -----END AGE ENCRYPTED FILE-----
          recipient: age13ug2tysk22cyd02m0w40muxs64kdnkq7m09y23xdpgq47l0c740q4y4zyq
    encrypted_regex: ^(data|stringData)$
    lastmodified: "2026-12-26T04:48:21Z"
    mac: ENC[AES256_GCM,data:y2MW6/mvu49F69ty3az4fWh1L7D7BU5BU1uUbqPa6FF82EArGa5uXO+g5+d74+3eKFno6w0KYWUUarKkth1pvEDnYXDb4gzTq2/54wcRI38ToCcTBOk9wl5mPDea8BHhdovx7TZFtfPkCCBKq9ItDP8UF+yG1Q/02wbMxQZ3rko=,iv:b2W8e42AfTCNz/A7tWR/8cXaQynuiSq5nH/tt5q924I=,tag:que+5cLlsw4OBSRdNCq/VA==,type:str]
    version: 3.13.1
