# A link service: an API saves links in Redis and queues them for an indexer. nginx is in front of both.
# tests/node/src/application/definition.rs describes the fields.

bundles:
  redis: {}
  api: {dependsOn: [{bundle: redis}]}
  indexer: {dependsOn: [{bundle: redis}]}
  gateway: {dependsOn: [{bundle: api}, {bundle: indexer}]}

runtime:
  packages: [nginx=1.30.0, redis-server=8.8.0, python=3.15.1]
  paths:
  - bin/{redis-server,redis-cli,python3}
  - sbin/nginx
  - lib/python3.15/{*.py,__pycache__,collections,email,encodings,html,http,importlib,re,string,urllib}
  - lib/python3.15/lib-dynload/{_bisect,_math_integer,_random,_sha2,_socket,_struct}.*
  - lib/python3.15/lib-dynload/{array,binascii,math,select,unicodedata}.*

images:
  redis:
    entrypoint: [redis-server]
    tags: {"8": {}}
  nginx:
    entrypoint: [nginx, -e, stderr, -c, /etc/nginx/nginx.conf]
    tags: {"1.30": {}}
  links:
    entrypoint: [python3, -u, /programs/links.py]
    tags:
      "1.0": {}
      "1.1": {}
      new-schema: {SCHEMA: "2"}
      moved-liveness: {LIVENESS_PATH: /livez}

probe:
  service: gateway
  request: POST /links/{id}
  answer: "1.0"
  records:
    saved: [exec, redis-0, --, redis-cli, smembers, links]
    indexed: [exec, redis-0, --, redis-cli, smembers, index]
