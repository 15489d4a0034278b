{{- if eq .Values.rbac.mode "cluster-admin" }}
{{ include "drover-spoke.binding" (list "drover-spoke" "cluster-admin") }}
{{- else if eq .Values.rbac.mode "restricted" }}
{{- /* A rule without resourceNames would allow every account. deploy/spoke/restricted.yaml explains each role. */}}
{{- if not .Values.rbac.impersonate }}
{{- fail "set `rbac.impersonate` to the service accounts that your bundles use" }}
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: drover-spoke
  namespace: drover-system
  {{ include "drover-spoke.keep" . }}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [""], resources: [configmaps], verbs: [get, watch, create, patch]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update, patch]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: drover-spoke
  namespace: drover-system
  {{ include "drover-spoke.keep" . }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: drover-spoke
subjects:
- kind: ServiceAccount
  name: drover-spoke
  namespace: drover-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-impersonate
  {{ include "drover-spoke.keep" . }}
rules:
- apiGroups: [""]
  resources: [serviceaccounts]
  verbs: [impersonate]
  resourceNames: {{ toJson .Values.rbac.impersonate }}
---
{{ include "drover-spoke.binding" (list "drover-spoke-impersonate" "drover-spoke-impersonate") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-watch
  {{ include "drover-spoke.keep" . }}
aggregationRule:
  clusterRoleSelectors:
  - matchLabels: {drover.dev/aggregate-to-spoke: "true"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-watch-builtin
  labels: {drover.dev/aggregate-to-spoke: "true"}
  {{ include "drover-spoke.keep" . }}
rules:
- apiGroups: [""]
  resources: [configmaps, endpoints, limitranges, namespaces, persistentvolumeclaims, persistentvolumes, pods, podtemplates,
    replicationcontrollers, resourcequotas, serviceaccounts, services]
  verbs: [get, list, watch]
- apiGroups: [apps]
  resources: [controllerrevisions, daemonsets, deployments, replicasets, statefulsets]
  verbs: [get, list, watch]
- apiGroups: [batch]
  resources: [cronjobs, jobs]
  verbs: [get, list, watch]
- apiGroups: [autoscaling]
  resources: [horizontalpodautoscalers]
  verbs: [get, list, watch]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch]
- apiGroups: [networking.k8s.io]
  resources: [ingressclasses, ingresses, networkpolicies]
  verbs: [get, list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, watch]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterrolebindings, clusterroles, rolebindings, roles]
  verbs: [get, list, watch]
- apiGroups: [storage.k8s.io]
  resources: [csidrivers, storageclasses]
  verbs: [get, list, watch]
- apiGroups: [scheduling.k8s.io]
  resources: [priorityclasses]
  verbs: [get, list, watch]
- apiGroups: [node.k8s.io]
  resources: [runtimeclasses]
  verbs: [get, list, watch]
- apiGroups: [admissionregistration.k8s.io]
  resources: [mutatingadmissionpolicies, mutatingadmissionpolicybindings, mutatingwebhookconfigurations,
    validatingadmissionpolicies, validatingadmissionpolicybindings, validatingwebhookconfigurations]
  verbs: [get, list, watch]
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [get, list, watch]
- apiGroups: [apiregistration.k8s.io]
  resources: [apiservices]
  verbs: [get, list, watch]
---
{{ include "drover-spoke.binding" (list "drover-spoke-watch" "drover-spoke-watch") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-uid
  {{ include "drover-spoke.keep" . }}
rules:
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: [kube-system]
  verbs: [get]
- apiGroups: [""]
  resources: [nodes]
  verbs: [list]
---
{{ include "drover-spoke.binding" (list "drover-spoke-uid" "drover-spoke-uid") }}
{{- if (.Values.clusterApi).enabled }}
---
{{- /* Without Secrets: reading them in every namespace would undo the restriction. */}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-cluster-api
  {{ include "drover-spoke.keep" . }}
rules:
- {apiGroups: [cluster.x-k8s.io], resources: [clusters], verbs: [list, watch, patch]}
- {apiGroups: [""], resources: [events], verbs: [create]}
---
{{ include "drover-spoke.binding" (list "drover-spoke-cluster-api" "drover-spoke-cluster-api") }}
{{- end }}
{{- end }}
