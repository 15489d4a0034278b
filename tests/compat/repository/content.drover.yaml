# Nothing is pinned or targeted, so only the catalog records these bundles.
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: each}
spec:
  folders: {include: ["cha*"], exclude: [web], name: "each-${folder.slug}"}
  render: {helm: {url: "https://charts.example.com/web-1.0.0.tgz"}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: artifact}
spec: {path: chart, from: {oci: "oci://registry.example.com/web", ref: v1, path: prod, credentials: registry}}
