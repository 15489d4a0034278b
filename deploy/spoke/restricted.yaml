# A Drover spoke that applies each bundle as the bundle's `serviceAccount`; a bundle without one fails. admin.yaml has a spoke
# with cluster-admin permissions. Replace EDIT with your image tag, the cluster's name and the service accounts that your
# bundles use.
apiVersion: v1
kind: Namespace
metadata:
  name: drover-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: drover-spoke
  namespace: drover-system
---
# The spoke's own state: the ledger Secrets, the drover-status ConfigMap, the Lease and Events.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: drover-spoke
  namespace: drover-system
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
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: drover-spoke
subjects:
- kind: ServiceAccount
  name: drover-spoke
  namespace: drover-system
---
# The service accounts that the spoke may impersonate, for example `resourceNames: [deployer, monitoring]`. The names match in
# any namespace, and the spoke is as powerful as the strongest of them. Without resourceNames it could impersonate any account.
# To restrict the namespace too, replace this ClusterRole with a Role in that namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-impersonate
rules:
- apiGroups: [""]
  resources: [serviceaccounts]
  verbs: [impersonate]
  resourceNames: [EDIT]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: drover-spoke-impersonate
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: drover-spoke-impersonate
subjects:
- kind: ServiceAccount
  name: drover-spoke
  namespace: drover-system
---
# Watches for drift and health. The spoke requests only objects labelled drover.dev/owner, and only metadata for kinds without a
# status. RBAC cannot enforce either, so its token can read all objects of these kinds. Secrets are left out, because watching
# them requires read access. To add custom kinds, create a ClusterRole with the label
# drover.dev/aggregate-to-spoke: "true".
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-watch
aggregationRule:
  clusterRoleSelectors:
  - matchLabels: {drover.dev/aggregate-to-spoke: "true"}
rules: []                          # filled in by Kubernetes
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-watch-builtin
  labels: {drover.dev/aggregate-to-spoke: "true"}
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
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: drover-spoke-watch
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: drover-spoke-watch
subjects:
- kind: ServiceAccount
  name: drover-spoke
  namespace: drover-system
---
# The uid of kube-system identifies the cluster. Nodes give its architectures and size; that rule is optional.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: drover-spoke-uid
rules:
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: [kube-system]
  verbs: [get]
- apiGroups: [""]
  resources: [nodes]
  verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: drover-spoke-uid
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: drover-spoke-uid
subjects:
- kind: ServiceAccount
  name: drover-spoke
  namespace: drover-system
---
# Holds the spoke's key and certificate. The ledger is stored in Secrets in drover-system; compressed content beyond
# 8 MiB is stored here.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: drover-spoke
  namespace: drover-system
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: drover-spoke
  namespace: drover-system
  labels: {app: drover-spoke}
spec:
  replicas: 1
  strategy: {type: Recreate}       # only one spoke may use the directory and the cluster name at a time
  selector:
    matchLabels: {app: drover-spoke}
  template:
    metadata:
      labels: {app: drover-spoke}
    spec:
      serviceAccountName: drover-spoke
      securityContext:
        runAsNonRoot: true
        # On OpenShift, remove runAsUser and fsGroup: the restricted-v2 SCC assigns its own and rejects these.
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: spoke
        image: registry.example.com/drover-spoke:EDIT
        command: [/usr/local/bin/drover-spoke]
        args: [--dir, /var/lib/drover-spoke/state, --cluster, EDIT, --metrics, ":9090"]
        ports:
        - {name: metrics, containerPort: 9090}
        # Neither probe depends on the hub. A restart takes three minutes without an answer, so that a busy node causes none.
        livenessProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 30
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 5
        env:
        # Needed only for the first join.
        - name: DROVER_TOKEN
          valueFrom:
            secretKeyRef: {name: drover-join, key: token, optional: true}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        resources:
          requests: {cpu: 20m, memory: 64Mi}
          limits: {memory: 256Mi}
        volumeMounts:
        - {name: state, mountPath: /var/lib/drover-spoke}
      volumes:
      - name: state
        persistentVolumeClaim: {claimName: drover-spoke}
