# The link service's releases. tests/node/src/application/definition.rs describes the fields.
#
# A model wrote them and their expected results before the first run, without reading Drover's code.

# Bad releases that Kubernetes can see and a rollback can undo.

# The limit is 64 bytes, so Redis refuses writes. Redis and the API stay ready, and only the indexer exits.
- name: bad-maxmemory-without-unit
  expect: undone
  change:
    redis: {args: [--maxmemory, "64"]}

# The indexer exits and starts with the new password. The API keeps the old one, and is never ready again.
- name: bad-password-without-client-restart
  expect: undone
  change:
    redis: {password: second}

# Only the API follows the new name. The old Secret stays for as long as the indexer uses it.
- name: bad-secret-renamed-for-one-client
  expect: kept
  message: [is no longer declared, stops using it]
  change:
    redis: {secret: redis-credentials}
    api: {secret: redis-credentials}

# The indexer exits while the API announces a schema that it cannot read. Neither depends on the other.
- name: bad-producer-before-consumer
  expect: held
  message: [worked before this release and is failing]
  change:
    api: {tag: new-schema}

# nginx needs a writable /tmp. Its old Pod goes on serving.
- name: bad-read-only-filesystems
  expect: undone
  change:
    api: {securityContext: {readOnlyRootFilesystem: true}}
    indexer: {securityContext: {readOnlyRootFilesystem: true}}
    gateway: {securityContext: {readOnlyRootFilesystem: true}}

# The chart does not follow the new path. The kubelet stops the API every 30 s, and it exits with 0.
- name: bad-liveness-path-moved
  expect: undone
  change:
    api: {tag: moved-liveness}

# Good releases.

# nginx cannot start until the new Service exists. The backfill is a plain Job that outlasts crashGrace.
- name: good-search-with-backfill
  expect: kept
  answer: "1.1"
  change:
    api: {tag: "1.1"}
    indexer: {tag: "1.1", searchService: true, backfill: true}
    gateway: {routes: {/search: search}}

# The clients' new Pods cannot log in until Redis has restarted with their user.
- name: good-acl-user
  expect: kept
  change:
    redis: {args: [--user, links, "on", ">$(REDISCLI_AUTH)", "~*", +@all, -@dangerous]}
    api: {user: links}
    indexer: {user: links}

# The primary restarts, which ends the indexer. The replica's Service has no endpoints until the first sync, after 40 s.
- name: good-redis-replica
  expect: kept
  change:
    redis: {replica: true, args: [--repl-diskless-sync-delay, "40"]}

# Fewer and smaller Pods. The gateway drops a route in the commit that removes its Service.
- name: good-search-retired-and-scaled-down
  expect: kept
  before:
    api: {replicas: 3}
    indexer: {searchService: true}
    gateway: {routes: {/search: search}}
  change:
    api: {replicas: 1, memory: 64Mi}
    indexer: {searchService: false}
    gateway: {routes: {/search: ""}}
