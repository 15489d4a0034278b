applied_index: 41
sources:
- source: main
  commit: 5c3bd0a1e0f64d7f9b1f7c4ad8f6d24f0a1b2c3d
  defects: []
  defects_more: 0
  error: null
  rewind_commit: null
clusters:
- cluster: store-a
  connected: true
  clock_skew_secs: 0
  generation: 7
  bundles:
  - bundle: main/platform
    commit: 5c3bd0a1e0f64d7f9b1f7c4ad8f6d24f0a1b2c3d
    change_commit: null
    variant: abababababababababababababababababababababababababababababababab
    sync: Applied
    health: Healthy
    drifted: false
    suspended: false
    suspensions: []
    hold: null
    objects: 4
    since: "2023-11-14T22:08:20.000Z"
    severity: settled
    headline: null
    up_to_date: true
  - bundle: main/storefront
    commit: 5c3bd0a1e0f64d7f9b1f7c4ad8f6d24f0a1b2c3d
    change_commit: null
    variant: abababababababababababababababababababababababababababababababab
    sync: Applied
    health: Healthy
    drifted: false
    suspended: false
    suspensions: []
    hold: null
    objects: 4
    since: "2023-11-14T22:13:00.000Z"
    severity: settled
    headline: null
    up_to_date: true
  hold: null
  labels:
    tier: store
  facts: {}
  backend: kubernetes
  severity: settled
  headline: null
  connection: connected
- cluster: store-b
  connected: true
  clock_skew_secs: 0
  generation: 7
  bundles:
  - bundle: main/platform
    commit: 5c3bd0a1e0f64d7f9b1f7c4ad8f6d24f0a1b2c3d
    change_commit: null
    variant: abababababababababababababababababababababababababababababababab
    sync: Applied
    health: Healthy
    drifted: false
    suspended: false
    suspensions: []
    hold: null
    objects: 4
    since: "2023-11-14T22:08:20.000Z"
    severity: settled
    headline: null
    up_to_date: true
  - bundle: main/storefront
    commit: 5c3bd0a1e0f64d7f9b1f7c4ad8f6d24f0a1b2c3d
    change_commit: null
    variant: abababababababababababababababababababababababababababababababab
    sync: Applied
    health: Healthy
    drifted: false
    suspended: false
    suspensions: []
    hold: null
    objects: 4
    since: "2023-11-14T22:13:00.000Z"
    severity: settled
    headline: null
    up_to_date: true
  hold: null
  labels:
    tier: store
  facts: {}
  backend: kubernetes
  severity: settled
  headline: null
  connection: connected
recovery: null
