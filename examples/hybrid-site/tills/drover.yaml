apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: tills}
spec:
  render:
    ansible:
      playbook: site.yml
      inventory: inventory/${cluster.labels.site}.yml
      removalPlaybook: remove.yml
      checkInterval: 20s           # short, so that you can watch drift being corrected
      shared: [{from: ../roles, to: roles}]
  variables: {cluster: {}, currency: {}, till_release: "2.4"}
  targets: [{name: stores, selector: {matchLabels: {drover.dev/backend: ansible}}}]
