# The store's releases. tests/node/src/application/definition.rs describes the fields.
#
# crashGrace is 30 s, the soak 60 s and the deadline 240 s. A good release's delay of 40 s or more is meant to outlast
# crashGrace. Long releases come first in each group, because they start in this order.

# Bad releases that Kubernetes can see and a rollback can undo.

# The unchanged worker exits. It has no Service, and orders are accepted but not shipped.
- name: bad-role-loses-verb
  expect: undone
  change:
    app: {worker: {verbs: [create, update]}}

- name: bad-cache-statefulset-crashes
  expect: undone
  change:
    app: {cache: {kind: StatefulSet, args: [--dir, /var/lib/redis]}}

# PostgreSQL archives its WAL into a small emptyDir. The soak has room for about four evictions.
- name: bad-database-evicted
  expect: undone
  soakSecs: 210
  change:
    data: {archive: true}

# A schedule cannot be shorter than a minute, so the soak is longer.
- name: bad-cronjob-fails
  expect: undone
  soakSecs: 120
  ageSecs: 60
  before:
    app: {report: {schedule: "* * * * *"}}
  change:
    app: {tag: failing-report}

- name: bad-database-service-renamed
  expect: undone
  quick: true
  change:
    data: {service: postgresql}

- name: bad-database-argument
  expect: undone
  quick: true
  change:
    data: {args: [-c, max_conections=50]}

- name: bad-database-setting
  expect: undone
  change:
    data: {extraConfig: work_mem = 8MiB}

- name: bad-database-tag
  expect: undone
  change:
    data: {tag: "18.20"}

- name: bad-memory-leak
  expect: undone
  change:
    app: {tag: memory-leak}

- name: bad-renamed-deployment-leaks
  expect: undone
  change:
    app: {tag: memory-leak, web: {name: storefront}}

# The proxy follows the Service's new port, so the store works only if both bundles go back. That takes `application`.
- name: bad-commit-in-two-bundles
  expect: undone
  bundles:
    app: {application: storefront}
    edge: {application: storefront}
  change:
    app: {tag: memory-leak, web: {servicePort: 8080}}
    edge: {upstream: "web:8080"}

# The web Pods work at first. Then they are never ready again, and never restart.
- name: bad-readiness-lost
  expect: undone
  change:
    app: {tag: connection-leak}

- name: bad-sidecar-dies
  expect: undone
  change:
    app: {tag: "1.1", web: {sidecar: "sleep 15; echo cannot reach the log sink; exit 1"}}

- name: bad-crash-then-pause
  expect: undone
  before:
    app: {web: {strategy: {type: Recreate}}}
  change:
    app: {tag: "1.1", web: {sidecar: exit 1}}
  then:
    when: reported
    kubectl: [rollout, pause, deployment/web]

- name: bad-missing-secret-key
  expect: undone
  before:
    app: {web: {strategy: {type: Recreate}}}
  change:
    app: {tag: "1.1", web: {secretKey: payment-key}}

# A Service of `edge` selects the label.
- name: bad-pod-label
  expect: undone
  before:
    edge: {ownService: true, upstream: "backend:80"}
  change:
    app: {tag: "1.1", web: {tier: api}}

- name: bad-migration-fails
  expect: undone
  change:
    app: {tag: failing-migration}

- name: bad-nginx-directive
  expect: undone
  change:
    edge: {extraConfig: "gzipp on;"}

- name: bad-daemonset-flag
  expect: undone
  change:
    edge: {agent: {flags: --collector.all}}

- name: bad-target-port
  expect: undone
  change:
    app: {web: {targetPort: 8000}}

# A bad release that only a smoke test finds.

- name: bad-network-policy
  expect: undone
  enforceNetworkPolicies: true
  before:
    app: {smokeTest: true}
  change:
    app: {allowFrom: nginx}

# Bad releases that a rollback cannot undo: the old code needs the old column.

- name: bad-column-renamed-then-failure
  expect: stopped
  message: ["ran, and nothing reverted it"]
  change:
    app: {tag: rename-and-fail}

- name: bad-column-renamed-then-leak
  expect: stopped
  message: ["ran, and nothing reverted it"]
  change:
    app: {tag: rename-and-leak}

# A bad release that nothing tries, because restarts are off: the worker would crash at its next start. The CronJob gets a similar note.

- name: bad-untried-configmap
  expect: kept
  answer: "1.1"
  message: [ConfigMap, /worker, no Pod has tried]
  bundles:
    app: {restartOnChange: false}
  before:
    app: {worker: {tag: "1.0"}}
  change:
    app: {tag: "1.1", worker: {config: '{"batch": 100,}'}}

# Good releases.

# The worker has exited twice before the release.
- name: good-worker-exits-by-design
  expect: kept
  answer: "1.1"
  ageSecs: 70
  before:
    app: {worker: {lifetimeSecs: 30}}
  change:
    app: {tag: "1.1"}

# The worker exits until PostgreSQL is back.
- name: good-database-restart-in-soak
  expect: kept
  answer: "1.1"
  change:
    app: {tag: "1.1"}
  then:
    when: soaking
    change:
      data: {tag: "18.2", recoverySecs: 45}

- name: good-slow-start
  expect: kept
  answer: "1.1"
  change:
    app: {tag: "1.1", web: {warmupSecs: 40}}

- name: good-slow-shutdown
  expect: kept
  answer: "1.1"
  before:
    app:
      web: {preStopSecs: 40}
      worker: {drainSecs: 50, strategy: {type: Recreate}}
  change:
    app: {tag: "1.1"}

- name: good-slow-recreate
  expect: kept
  answer: "1.1"
  before:
    app: {web: {strategy: {type: Recreate}}}
  change:
    app: {tag: "1.1", web: {warmupSecs: 45}}

# The migration fails once on a lock, and then outlasts crashGrace.
- name: good-slow-migration
  expect: kept
  answer: slow-migration
  change:
    app: {tag: slow-migration}

# The node has one CPU, so each new Pod is unschedulable until an old one has ended.
- name: good-more-cpu-on-full-node
  expect: kept
  answer: "1.1"
  before:
    app:
      web:
        requiredNode: node2
        cpu: 400m
        preStopSecs: 20
        strategy: {rollingUpdate: {maxUnavailable: 1, maxSurge: 1}}
  change:
    app: {tag: "1.1", web: {cpu: 475m}}

- name: good-drain-in-soak
  expect: kept
  answer: "1.1"
  before:
    app: {web: {preferredNode: node3}}
  change:
    app: {tag: "1.1"}
  then:
    when: soaking
    kubectl: [drain, node3, --ignore-daemonsets, --delete-emptydir-data, --timeout=200s]

- name: good-database-and-app
  expect: kept
  answer: "1.1"
  change:
    data: {tag: "18.2", recoverySecs: 10}
    app: {tag: "1.1"}

# A hook of `data` sets the password, and `app` restarts after it.
- name: good-password-rotation
  expect: kept
  bundles:
    app: {dependsOn: [{bundle: data, until: current}]}
  change:
    data: {password: rotated, rotate: true}
    app: {credentialsRevision: 2}

- name: good-all-bundles
  expect: kept
  answer: "1.1"
  change:
    data: {extraConfig: work_mem = 8MB}
    app: {tag: "1.1", web: {minReplicas: 3}, report: {schedule: "*/2 * * * *"}}
    edge: {extraConfig: "gzip on;", agent: {revision: 2}}

- name: good-additive-migration
  expect: kept
  quick: true
  answer: "1.1"
  change:
    app: {tag: "1.1"}

- name: good-deployment-renamed
  expect: kept
  answer: "1.1"
  change:
    app: {tag: "1.1", web: {name: storefront}}

- name: good-ports-renamed
  expect: kept
  answer: "1.1"
  change:
    app: {tag: "1.1", web: {portName: web}}

- name: good-worker-removed
  expect: kept
  answer: "1.1"
  skipRecords: [shipped]
  change:
    app: {tag: "1.1", worker: {enabled: false}}

- name: good-cache-to-statefulset
  expect: kept
  change:
    app: {cache: {kind: StatefulSet, args: [--dir, /data, --appendonly, "yes"]}}

- name: good-change-to-recreate
  expect: kept
  change:
    app: {web: {strategy: {type: Recreate}}}
