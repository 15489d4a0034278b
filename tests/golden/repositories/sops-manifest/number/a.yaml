apiVersion: v1
kind: Secret
metadata:
    name: login
stringData:
    port: ENC[AES256_GCM,data:XlWVXA==,iv:vqmPwdHS03JMV3OfMvAP4w1jUBLs7oo+PgfcTqWKuK8=,tag:U3HU1hovkd7NwO7xhu9tkQ==,type:int]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBvMHF1T2tIWDhhV2pUekZz
            eGs4SmhCUkl0NE9YaDBDNXRGeElvVXJJdGdBCjIycGRwbUg0Uk85VXRacUdsdk1N
            YUx2eHN1S1d3Vkw1c2VEK3VoWW1rV2MKLS0tIEppN3RsaVlqODVoK21rQ1ZqeVJP
            TXNKVW84NGp3WWtibDBMWmJzM2c2Um8K2OhJguGzFpHi/nGK+HbiK70YZXRnomnT
            2MdTRMfGkQKjMgBqSlE9VY4D2HWeouYixJumDdPjVHIkfAu/qSobcg==
            -----END AGE ENCRYPTED FILE-----
          recipient: age13ug2tysk22cyd02m0w40muxs64kdnkq7m09y23xdpgq47l0c740q4y4zyq
    encrypted_regex: ^(data|stringData)$
    lastmodified: "2026-12-26T04:48:22Z"
    mac: ENC[AES256_GCM,data:YJJ/MnPKTFPZbn4Cl5dmtKg2pfn5oX+eIGgVgW0Ire/pRWLM/EVcb217Cx92QusAlYCOGexZ6vwnpAuGPrxoDfsp/Mwy6b91Ykh/aXReCo555iVn25rpEmQRapnf56BJRxSJ/KHughzp/GMDqjg4+9AnVi4YvkpgP+5Qq+6ukSg=,iv:q7sciu+xhRdoc00Sw+3tmwhfs8BRHMH3JHt3wbJsJIU=,tag:ZrAqTwGAcaJik/6Q0UC7lA==,type:str]
    version: 3.13.1
