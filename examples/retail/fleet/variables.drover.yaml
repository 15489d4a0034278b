# Shared values. Precedence, lowest first: a bundle's default, these sets in file order, a bundle's override, the Cluster.
apiVersion: drover.dev/v1alpha1
kind: VariableSet
metadata: {name: store-defaults}
spec:
  selector: {matchLabels: {tier: store}}
  variables: {logLevel: info, openingHours: "09:00-20:00"}
---
apiVersion: drover.dev/v1alpha1
kind: VariableSet
metadata: {name: region-eu}
spec:
  selector: {matchLabels: {region: eu}}
  variables: {currency: EUR}
---
apiVersion: drover.dev/v1alpha1
kind: VariableSet
metadata: {name: region-apac}
spec:
  selector: {matchLabels: {region: apac}}
  variables: {currency: JPY}
---
apiVersion: drover.dev/v1alpha1
kind: VariableSet
metadata: {name: region-amer}
spec:
  selector: {matchLabels: {region: amer}}
  variables: {currency: USD}
