# Sets the optional fields, so that the recorded catalog and variants contain them.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge, labels: {tier: edge, region: eu}}
spec: {variables: {size: 2, tenant: acme}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: offline, labels: {tier: store, region: us}}
spec:
  variables: {size: 1, tenant: other}
  mayEnroll: [{names: [shop-*], namespaces: [shops], labels: {tier: shop}, allowedLabels: {region: [eu, us]}}]
  maintenance: [{schedule: "0 22 * * *", duration: 8h, timezone: Asia/Seoul}]
---
apiVersion: drover.dev/v1alpha1
kind: VariableSet
metadata: {name: defaults}
spec: {selector: {matchExpressions: [{key: tier, operator: In, values: [edge, store]}]}, variables: {debug: true}}
---
apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: settings}
spec:
  apiVersion: v1
  kind: ConfigMap
  names: ["settings-*"]
  selector: {matchLabels: {app: web}}
  healthy: has(object.data)
  degraded: has(object.binaryData)
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: waves}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {tier: edge}}, take: 1, maxConcurrent: 1, soak: 0s}
  - {name: rest, selector: {}, groupBy: region, maxConcurrent: 10%}
  deadline: 15m
  failureBudget: 2%
  onFailure: rollback
  offline: skip
  guard: {maxDeletedObjects: 10%, maxEmptiedClusters: 0, protectedKinds: [Namespace]}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: careful}
spec: {waves: [{name: all, soak: 10m, approval: required, windows: cluster}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: base}
spec: {path: base, preflight: false, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  path: web
  include: ["**/*.yaml"]
  exclude: ["ci/**"]
  namespace: shop
  variables: {cluster: {}, size: {}, debug: {}, domain: {default: example.com}, tenant: {identity: true}}
  targets: [{name: all, selector: {}}]
  overrides: [{selector: {matchLabels: {region: eu}}, variables: {domain: example.org}}]
  dependsOn: [{bundle: base, until: healthy}]
  rollout: waves
  ignore: [{target: {group: apps, kind: Deployment, namespace: shop, name: "w*", labelSelector: {matchLabels: {app: web}}}, fields: [/spec/replicas]}]
  adopt: always
  drift: strict
  takeOverHelmRelease: web
  variableSyntax: flux
  onRemoval: orphan
  replaces: [shop]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: chart}
spec:
  path: chart
  namespace: shop
  drift: report
  serviceAccount: deployer
  restartOnChange: false
  targets: [{selector: {matchLabels: {tier: none}}}]
  overrides: [{selector: {}, values: {replicas: 1}}]
  patches: [{target: {kind: Deployment}, patch: '- {op: remove, path: /spec/replicas}'}]
  render:
    helm: {chart: ., releaseName: release, valuesFiles: [values.yaml], values: {replicas: 2}, lookup: empty}
    kubeVersion: "1.33"
    apiVersions: [example.com/v1/Widget]
