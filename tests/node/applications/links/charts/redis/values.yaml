secret: redis
password: first
args: []
replica: false
