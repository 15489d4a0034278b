apiVersion: v1
kind: ConfigMap
metadata:
    name: login
data:
    password: ENC[AES256_GCM,data:EA==,iv:xc+xbsv9W78CqaSdQxwR2bmgw4g0+1EzOQ7q7Wl6eEU=,tag:sua10anJV0g2q1X6OE9y4w==,type:str]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBMZFJrZUR1RWV4T0FXYm5x
            U1FKVVJWeGJaOHU2MjJGeTZzU1FqOHRMQmtVCkhWVU1TZXVpS2o3eWtVckZwcW1S
            M0NnWmNIcHVqdU03a3YrR2xYUXNTTmcKLS0tIFp5NC9yOUtJaUpnUG1yL2pGQ3RB
            MEx5L2FWM0tMd2hJZ1U5NHpZWTVNdjgKQ4hslH7VelodA4Osis71jTu0ws4xc9Fk
            yPtCych4RCNYPfwUUldhWTfTDOcwo9H1SjDNKo0AB0IbLT0ByyDLrg==
            -----END AGE ENCRYPTED FILE-----
          recipient: age13ug2tysk22cyd02m0w40muxs64kdnkq7m09y23xdpgq47l0c740q4y4zyq
    encrypted_regex: ^(data|stringData)$
    lastmodified: "2026-12-26T04:48:21Z"
    mac: ENC[AES256_GCM,data:GIc9UxQnY9YTN1Vvz5Yc13cCqHRJOAASv2FQ62CQgewqaZs7Olvxyo2kJmZz+lHu8tq5B3KhrnrOJeeCcuQ8IOmFviCOqJmqYVXobawVvhdmtJPSOEWiTx8buXFsmvT9qS8b1AEBjteJOXQ8Rg1NbH56abHIYcr7i5ehHrXCqSw=,iv:MXRhWlEjupO+gZzqz/LxvxKzQJZDvCdP+TvkcZLY0P4=,tag:G1SwfGwY9CuzmXESvuuPBA==,type:str]
    version: 3.13.1
