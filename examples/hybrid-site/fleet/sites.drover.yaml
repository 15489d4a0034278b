# Each store has two spokes with the same `site`: one in its cluster, and one on the jump host for its tills and router.
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: berlin
  labels: {site: berlin, tier: store, canary: "true"}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: berlin-hosts
  labels:
    site: berlin
    canary: "true"
    drover.dev/backend: ansible
    drover.dev/local: ansible      # lets `drover up` run its playbooks on this machine
spec:
  variables: {currency: EUR}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: denver
  labels: {site: denver, tier: store}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata:
  name: denver-hosts
  labels:
    site: denver
    drover.dev/backend: ansible
    drover.dev/local: ansible      # lets `drover up` run its playbooks on this machine
spec:
  variables: {currency: USD}
