password: ENC[AES256_GCM,data:S49/u/bX8chba66xGw==,iv:tXcMq4ckuGLEdHP5M0t09Scs3AMgI45MaAs4wVHNyJM=,tag:8Uke4w6U+ZGY5yiK6gnL9Q==,type:str]
port: ENC[AES256_GCM,data:1B1KpA==,iv:Ni2K9gZ8rfsk8SqKLJYzEecwdZKs4CXP3HY8FP4CiaM=,tag:YJvl7HbPy8FltXwDE32Ltg==,type:int]
enabled: ENC[AES256_GCM,data:CRcJZQ==,iv:JqXcKf5YSYE2dH5W/n00hJn7G3vZteJBU/UTgreS5UY=,tag:ILSbn9mmqmNbc5S67b2O1w==,type:bool]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBhV0NYQm5CeWdSUWsxY1BD
            ZTdMaU43YzlpYzhoQjk0L2dPa3o3NG9MeVhzCnRCM3pRMTBqVkVjckM2UU5tUnZB
            V21iV0p0SWRnY2Fybnd0WlNjT09yd0UKLS0tICsyKzAzdWlYYmNSd3ZHU2EzdlNr
            b1pRalNOMzdTeDJFT0J6OFNBaTdJOFEKetd+LisoNEE3/HZTrA2vpnEcDHyCzkrk
            JCAVBuvBqEXCHSy7MA54G2hsNbq5kqn4rRjm3Id48uQzx8d2875VZA==
            -----END AGE ENCRYPTED FILE-----
          recipient: age19e356jz4qrtv5uj3k653fgnt3g2jtlv8u6h0s4lywygk0plj35hs5c6l9x
    lastmodified: "2026-12-26T04:46:20Z"
    mac: ENC[AES256_GCM,data:i/6hgdWIfVpGJ9k9Bo8cY+eSj34evVDjzb3amC3dtY608ilRdPc1J7Tp3l4oDgbNpfumsYNNCBAdOlvn3JmJbUKkSkwaCIA7p5uDHunXoy/uXcMukJq/u0B7C978q5fDJPYqjfXi5FLBOe81yOXU1jkMiEeETvy6PtP1fEjKP14=,iv:9RYPCy4pZ4LnCEmq1Kx8npgBzMFCA9U0T+SZ4TBlWj8=,tag:S4lcuhYvq3d5mw5gTEo6mA==,type:str]
    unencrypted_suffix: _unencrypted
    version: 3.13.1
