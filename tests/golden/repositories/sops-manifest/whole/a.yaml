apiVersion: ENC[AES256_GCM,data:Rrc=,iv:rR4V+BEwF3DDCeajzTy6ZTeG7m/qndZAkJqXuWG0gHI=,tag:r7pb6nFhaVcH0sX1v3gYow==,type:str]
kind: ENC[AES256_GCM,data:LCsnW5WY,iv:6AQVQQtqAqVCPvY9VokrLf/o56pVwOThKyY2p9lpM/U=,tag:8kbHiqmeixJw+ahLFnN+iw==,type:str]
metadata:
    name: ENC[AES256_GCM,data:cBc20Wg=,iv:I0si4ne+Zoxv+IsVfBNEmZrMcx5jjYl+/xkFR+aPqBk=,tag:ryf1w+MSZlbCS3Pz8jN5kA==,type:str]
stringData:
    password: ENC[AES256_GCM,data:jQ==,iv:V0GQ2QSiDVSJf2Jghv1vD0IRLvKyV+EqoI7cZAFibFI=,tag:uuoPWn93MN+yt2vbi/EUsw==,type:str]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBKYzVHbFNZUGtrbGlGSWpq
            SjYvV2hpL3RxMlp3ZDkrNkxjUDlvaHVncDBBClhpaVF0MC9GQlU5cDdFem5BUUdT
            bFAxcUJYbEp2em9SSlY0WEozREFEWWsKLS0tIFgzRWtyeFZCekwzWURGWDBkSnhD
            QUZrbmtFdDVRM0svUUV0SXlFaDBYcUEKqni3LvrMkMy6OVSxHgrYmwBZGGw3I/xx
            bRlZ7708GREIiVZ2Zj04Suq1yMLHf5NqVO8uM3eyfN2MtyIaJz+Xrg==
            -----END AGE ENCRYPTED FILE-----
          recipient: age13ug2tysk22cyd02m0w40muxs64kdnkq7m09y23xdpgq47l0c740q4y4zyq
    lastmodified: "2026-12-26T04:48:22Z"
    mac: ENC[AES256_GCM,data:jz01DLztDn493RfhHzWyIPVO5ZAIAb7k3qGpWPMhxMWqK1QNA/zCT0R2gALkhNtSCGzb3leyuRHvqxoQAEepgwK3PyGjdLaRvv6r4T5WhLwPGd/ZOYfToSIrqs3uxJWkT698Zx0PPPMws59chlf8G4RoIZlYueYNAnvjRftKL+w=,iv:0PwSyMjrLM5TgUAoEcCmTl0CT6AP4NJYBB0lM4Och9U=,tag:Bs2tZG+7+3wFHv3JrhJrLw==,type:str]
    unencrypted_suffix: _unencrypted
    version: 3.13.1
