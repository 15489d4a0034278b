apiVersion: v1
kind: Secret
metadata:
    name: login
stringData:
    token: ENC[AES256_GCM,data:Mw==,iv:Rte5Gf/P6Yzfn1DUpnpbLxvziVvksh9irWlqH/Nzi9k=,tag:h78pTl5dAT92wRaSwaKR3Q==,type:str]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSB5bnpqMDVzU3FEZUY1SmFi
            RHZqOXdadDR1c1JNSVBhME5kVUROK3RVU2pjCk43NnkzN1lieFo3bTFkVC9Mend6
            c3ZxS2lvVmFCL2NNb1hHZXprQ0Q3WE0KLS0tIHFaMGxvdklLZmN0c3pJSlZVRXJB
            azFKMHZXa3BJWW0vS09mUVJqQmU2Wk0KBBPtk8sKf/lWjTHWfLkQ6LyK+KeMtYqc
            d5PEEoCTxjKiRgrlt+vlM7cdbfxzBTSdMy9n6VLbY8yYypRYkUWlyQ==
            -----END AGE ENCRYPTED FILE-----
          recipient: age13ug2tysk22cyd02m0w40muxs64kdnkq7m09y23xdpgq47l0c740q4y4zyq
    encrypted_regex: ^(data|stringData)$
    lastmodified: "2026-12-26T04:48:21Z"
    mac: ENC[AES256_GCM,data:7IFxhV8h8qAocEgWD4US1tKfSlREDTyfFIW9HRhyknB7WdNtxBM4IKbszeGWipJfleHTPVChhEKwMXnAyf9YD1/anNrFTrUYknN5tXt8bPGUp3i9BCv88zh/KDlyDcAMmfs5weCCImS6QiqIvjWRNMgSSJG7sf3I7jEw3hoZqSY=,iv:C3x6d+7lfkONsJXIwH7JjH0PPMRzWQRjQLEIZa8n+kQ=,tag:2jm4pjyLbW/OXa6F2bRAtw==,type:str]
    version: 3.13.1
