# A store: nginx in front of a web tier, which writes orders to PostgreSQL, and a worker that ships them.
# tests/node/src/application/definition.rs describes the fields.

bundles:
  data: {}
  app: {dependsOn: [{bundle: data}]}
  edge: {dependsOn: [{bundle: app}]}

runtime:
  # conda-forge has no psycopg2 for Python 3.15 yet.
  packages: [postgresql=18.6, nginx=1.30.0, redis-server=8.8.0, python=3.14.8, psycopg2=2.9.11]
  paths:
  - bin/{postgres,initdb,psql,redis-server,python3}
  - sbin/nginx
  - lib/{plpgsql,dict_snowball}.so
  - share/{*.sql,*.sample,postgres.bki,sql_features.txt,extension/plpgsql*,timezonesets,tsearch_data,zoneinfo/UTC}
  - lib/python3.14/{*.py,__pycache__,collections,email,encodings,html,http,importlib,json,pathlib,re,string,urllib}
  - lib/python3.14/site-packages/psycopg2
  - lib/python3.14/lib-dynload/{_bisect,_decimal,_json,_random,_sha2,_socket,_ssl,_struct}.*
  - lib/python3.14/lib-dynload/{array,binascii,math,select,unicodedata}.*

images:
  postgres:
    entrypoint: [/programs/postgres.sh]
    tags: {"18.1": {}, "18.2": {}}
  redis:
    entrypoint: [redis-server]
    tags: {"8": {}}
  nginx:
    entrypoint: [nginx, -e, stderr, -c, /etc/nginx/nginx.conf]
    tags: {"1.30": {}}
  store:
    entrypoint: [python3, -u, /programs/store.py]
    tags:
      "1.0": {}
      "1.1": {}
      memory-leak: {TRAITS: leaks-memory}
      connection-leak: {TRAITS: leaks-connections}
      slow-migration: {TRAITS: slow-migration}
      failing-migration: {TRAITS: failing-migration}
      failing-report: {TRAITS: failing-report}
      rename-and-fail: {TRAITS: renames-column failing-migration}
      rename-and-leak: {TRAITS: renames-column leaks-memory}

probe:
  service: proxy
  request: POST /orders/{id}
  answer: "1.0"
  records:
    stored: [exec, db-0, --, psql, -h, /tmp, -U, store, -Atc, select id from orders]
    shipped: [exec, db-0, --, psql, -h, /tmp, -U, store, -Atc, select id from orders where shipped]
