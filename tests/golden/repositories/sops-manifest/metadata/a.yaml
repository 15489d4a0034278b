apiVersion: v1
kind: Secret
metadata:
    name: login
stringData:
    password: ENC[AES256_GCM,data:ag==,iv:Y8+KAqJ2EHkXZPeVueZcHdfjt1Q4UTQwnN7BPLy0Djs=,tag:x+3t34mCiOCuNubFrvEvbw==,type:str]
type: ENC[AES256_GCM,data:Bp1F1ThF,iv:0z/0PVkZ8Uk5k/RK0awbX9PD7QvB8FYll68Lkzse5Vs=,tag:IjvWWGPP3Jmay0cllck8lg==,type:str]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSB0ZURFYlRaYkdrZVpKbERP
            TEh2UWxXckorbzRINVBjN3hOYUNoeUpCZENBCllna2g5VVNvakZ1ck1DV3hIQUFB
            V05KbDlnUnBFWi9FL2VUVnd1SVJ3NHcKLS0tIFdPTGtmTTNCZitqckw0MU1tLytO
            VC92K3dKRldPT1BFdzR4NGFyQldnRW8KW8FtloFLrE0p7QdwztFZNhFcevWXAJh9
            QUm/S1Qyo8VRZu4UwX+6E5+eG0rnNt3qEzsmNZv9o58/kCAhcEL53A==
            -----END AGE ENCRYPTED FILE-----
          recipient: age13ug2tysk22cyd02m0w40muxs64kdnkq7m09y23xdpgq47l0c740q4y4zyq
    lastmodified: "2026-12-26T04:48:22Z"
    mac: ENC[AES256_GCM,data:IOYPuQEN5hHrylQN6NjbypESdseWM2kpwQWcNwy98kJuI8ic+3qDaZ+zO7zbelF4Nllh9YAcT7L9QxCjLG4JultIfUyu3O3fZ66Su3cJ/0UKlU52rJUxKBNyTW//slk0m2RGKyLpQc1NZaWEcU4LYdwQI6NZoxvST9QYmNfvPJU=,iv:zD5LrqDwPWdquMDAjwqy4nHDoCx4VQroU9JIwEmPQ2E=,tag:tFIme8GrVGtefUxBnrdG0Q==,type:str]
    unencrypted_regex: ^(apiVersion|kind|metadata)$
    version: 3.13.1
