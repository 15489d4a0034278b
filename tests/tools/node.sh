#!/usr/bin/env bash
# A Kubernetes cluster with real kubelets, containerd, runc, kube-proxy, CoreDNS and a registry.
#
#   node.sh up               start it, and wait until a Pod has resolved and reached a Service
#   node.sh exec COMMAND...  run a command in the node's namespaces
#   node.sh down             stop everything; the logs stay until the next `up`
#   node.sh run COMMAND...   all three; the node also ends if this script is killed
#   node.sh off MACHINE...   from inside: cut the power. Every process dies, /run is lost and /var/lib stays
#   node.sh on MACHINE...    from inside: boot again
#   node.sh iptables ARG...  from inside: change the firewall that all machines share
#
# `testkube node` runs this script: src/node.rs checks the machine, puts the pinned programs on PATH and sets NODE_DIR.
# To start the node it also sets NODE_IMAGE, NODE_CNI_DIR and NODE_IPTABLES.
#
# The node has its own network, mount, PID, UTS, IPC and cgroup namespaces, and no route out. Its cgroups are children
# of the caller's, so the caller's limits still hold. It needs root and cgroup v1.
#
# Inside it are the machines `control-plane` and `node1`. They share the network, and each has its own mount, PID and
# cgroup namespaces. DROVER_TEST_MATRIX adds `node2` and `node3`, and shortens the timers that detect a dead node.
# DROVER_TEST_APPLICATION adds them as small, tainted nodes, and makes room for many Pods and volumes on `node1`.
# DROVER_TEST_OPERATORS replaces etcd with kine and SQLite.
set -euo pipefail

# A proxy cannot be reached from the node.
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY

SELF=$(realpath "$0")
D=$(realpath -m "${NODE_DIR:?set NODE_DIR to a directory for the state of the node}")
export NODE_DIR=$D
NODE=node1 IP=10.200.0.1 DNS=10.200.0.53 PODS=10.244.0.0/16 SERVICES=10.96.0.0/16 VOLUMES=12
REGISTRY=registry.example.com
if [[ -n ${DROVER_TEST_MATRIX:-} ]]; then
  NODES=(node1 node2 node3) LEASE_SECS=12 NOT_READY_SECS=16 EVICTION_SECS=15
else
  NODES=(node1) LEASE_SECS=40 NOT_READY_SECS=50 EVICTION_SECS=300
fi
[[ -z ${DROVER_TEST_APPLICATION:-} ]] || NODES=(node1 node2 node3) VOLUMES=64

die() { echo "node: $*" >&2; exit 1; }

# The PID of the node's init process. The start time guards against a reused PID.
init_pid() {
  local pid started
  [[ -s $D/init.pid ]] && read -r pid started < "$D/init.pid" || return 1
  [[ $(cut -d' ' -f22 "/proc/$pid/stat" 2>/dev/null) == "$started" ]] && echo "$pid"
}

on_node() {
  local pid
  pid=$(init_pid) || die "the node is not running"
  KUBECONFIG=$D/admin.kubeconfig SSL_CERT_FILE=$D/pki/ca.crt \
    DROVER_TEST_KUBECONFIG=$D/admin.kubeconfig DROVER_TEST_REGISTRY=$REGISTRY DROVER_TEST_NODE_ADDRESS=$IP \
    nsenter -t "$pid" -m -n -p -u -i -- env --chdir="$PWD" "$@"
}

await() {
  local what=$1 end=$((SECONDS + 300))
  shift
  until "$@" > "$D/log/await.log" 2>&1; do
    ((SECONDS < end)) || die "timed out waiting for $what; see $D/log"
    sleep 1
  done
}

credentials() {
  local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30) name user group token
  cd "$D/pki"
  # Python refuses a CA without a key usage.
  openssl req -x509 "${key[@]}" -subj /CN=test-node -addext keyUsage=critical,keyCertSign \
    -keyout ca.key -out ca.crt 2>/dev/null
  issue() {
    openssl req -x509 "${key[@]}" -CA ca.crt -CAkey ca.key -subj "$2" -addext basicConstraints=CA:FALSE \
      -addext "$3" -keyout "$1.key" -out "$1.crt" 2>/dev/null
  }
  issue server /CN=server "subjectAltName=IP:$IP,IP:10.96.0.1,DNS:$NODE,DNS:kubernetes.default.svc,DNS:*.example.com"
  issue client /O=system:masters/CN=kube-apiserver extendedKeyUsage=clientAuth
  openssl genrsa -out accounts.key 2048 2>/dev/null
  while read -r name user group; do
    token=$(openssl rand -hex 16)
    echo "$token,$user,$user,$group" >> tokens.csv
    cat > "$D/$name.kubeconfig" <<END
apiVersion: v1
kind: Config
current-context: node
clusters: [{name: node, cluster: {server: "https://$IP:6443", certificate-authority-data: $(base64 -w0 ca.crt)}}]
users: [{name: node, user: {token: "$token"}}]
contexts: [{name: node, context: {cluster: node, user: node}}]
END
    chmod 600 "$D/$name.kubeconfig"
  done <<END
admin admin system:masters
$(for name in "${NODES[@]}"; do echo "$name system:node:$name system:nodes"; done)
END
  cd "$OLDPWD"
}

node_configuration() {
  local etc=$D/etc/$1 number=${1#node}
  mkdir -p "$etc/cni"
  cat > "$etc/cni/10-bridge.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "cni$number", "isDefaultGateway": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "ranges": [[{"subnet": "${PODS%.0.0/16}.$number.0/24"}]]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
  cat > "$etc/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$REGISTRY/pause:1"
  # Never rank a Pod above the caller for the OOM killer. That would need CAP_SYS_RESOURCE, too.
  restrict_oom_score_adj = true
  disable_apparmor = true
  cni = {bin_dir = "$NODE_CNI_DIR", conf_dir = "$etc/cni"}
END
  cat > "$etc/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {x509: {clientCAFile: $D/pki/ca.crt}}
tlsCertFile: $D/pki/server.crt
tlsPrivateKeyFile: $D/pki/server.key
port: $((10250 + number))
healthzPort: 0
nodeLeaseDurationSeconds: $LEASE_SECS
clusterDNS: [$DNS]
clusterDomain: cluster.local
cgroupDriver: cgroupfs
failSwapOn: false
oomScoreAdj: 0
protectKernelDefaults: true    # fail instead of writing the machine's sysctls
volumePluginDir: /var/lib/kubelet/volume-plugins
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
serializeImagePulls: false    # one test pulls slowly
maxPods: 250
END
  [[ -z ${DROVER_TEST_APPLICATION:-} ]] || application_settings "$1" >> "$etc/kubelet.yaml"
}

# The periods are a quarter of their defaults, like the timers of the applications' rollout policy.
application_settings() {
  cat <<END
featureGates: {KubeletCrashLoopBackOffMax: true}
crashLoopBackOff: {maxContainerRestartPeriod: 75s}
volumeStatsAggPeriod: 15s
END
  [[ $1 == "$NODE" ]] || cat <<END
registerWithTaints: [{key: dedicated, value: $1, effect: NoSchedule}]
systemReserved: {cpu: "$(($(getconf _NPROCESSORS_ONLN) - 1))"}    # leaves one CPU on any machine
END
}

configuration() {
  local name
  printf '127.0.0.1 localhost\n%s %s %s\n' $IP $NODE $REGISTRY > "$D/etc/hosts"
  echo "nameserver $DNS" > "$D/etc/resolv.conf"
  # Debian's package leaves these names to update-alternatives.
  for name in ip{,6}tables{,-save,-restore}; do ln -s "$NODE_IPTABLES" "$D/bin/$name"; done
  for name in "${NODES[@]}"; do node_configuration "$name"; done
  cat > "$D/etc/kube-proxy.yaml" <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: $D/admin.kubeconfig}
mode: iptables
clusterCIDR: $PODS
oomScoreAdj: 0
conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}    # the table's size is global
END
  # Answers, and missing names, are cached for up to 30 seconds, so that clients meet stale Pod addresses.
  cat > "$D/etc/Corefile" <<END
.:53 {
  bind $DNS
  errors
  hosts $D/etc/hosts example.com
  kubernetes cluster.local in-addr.arpa {
    kubeconfig $D/admin.kubeconfig node
    pods insecure
    ttl 30
  }
  template ANY ANY svc {
    rcode NXDOMAIN
  }
  cache 30
}
END
  cat > "$D/etc/registry.yaml" <<END
version: 0.1
log: {level: warn}
storage: {filesystem: {rootdirectory: /var/lib/registry}}
http: {addr: "$IP:443", tls: {certificate: $D/pki/server.crt, key: $D/pki/server.key}}
END
}

supervise() {
  local name=$1
  shift
  (while :; do
    "$@" >> "/var/log/$name.log" 2>&1 || true
    sleep 1
  done) &
}

enter_cgroup() {
  local dir=$1
  mkdir -p "$dir"
  if [[ -f $dir/cpuset.mems && -f $dir/tasks ]]; then
    cat "$dir/../cpuset.cpus" > "$dir/cpuset.cpus"
    cat "$dir/../cpuset.mems" > "$dir/cpuset.mems"
  fi
  # By default the whole group would weigh as much as one process.
  [[ ! -f $dir/cpu.shares ]] || echo 4096 > "$dir/cpu.shares"
  echo $$ > "$dir/cgroup.procs"
}

# Runs outside the namespaces: creates a child of each of the caller's cgroups, and starts init in them.
launch() {
  local name controllers path dir
  name=drover-node-$(printf %s "$D" | cksum | cut -d' ' -f1)
  while IFS=: read -r _ controllers path; do
    controllers=${controllers#name=}
    dir=/sys/fs/cgroup/${controllers:-unified}${path%/}/$name
    echo "$dir" >> "$D/cgroups"
    enter_cgroup "$dir"
  done <<< "$(cat /proc/self/cgroup)"
  exec unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --propagation private "$SELF" _init
}

# Mounts the file systems of new namespaces. The arguments are the folders for /var/lib and /var/log.
mount_system() {
  [[ $$ == 1 ]] || die "this step runs only in new namespaces"
  local controllers dir
  mount -t proc proc /proc

  # runc and the kubelet look cgroups up in mountinfo, so the outer mounts must be gone and not only covered.
  umount -R /sys/fs/cgroup
  [[ -d /sys/class/net/node0 ]] || mount -t sysfs sysfs /sys    # once for each network namespace
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  while IFS=: read -r _ controllers _; do
    dir=${controllers#name=}
    dir=/sys/fs/cgroup/${dir:-unified}
    mkdir "$dir"
    case $controllers in
      '') mount -t cgroup2 cgroup2 "$dir" ;;
      name=*) mount -t cgroup -o "none,$controllers" cgroup "$dir" ;;
      *) mount -t cgroup -o "$controllers" cgroup "$dir" ;;
    esac
  done < /proc/self/cgroup

  mount -t tmpfs tmpfs /run
  mkdir -p "$1" "$2"
  mount --bind "$1" /var/lib
  mount --bind "$2" /var/log
}

reap_orphans() {
  while :; do sleep 3600 & wait $! || true; done
}

# The packages of iptables are unpacked and not installed.
export_iptables_libraries() {
  local program libraries
  program=$(readlink "$D/bin/iptables")
  libraries=$(echo "${program%/sbin/*}"/lib/*-gnu*)
  export LD_LIBRARY_PATH=$libraries XTABLES_LIBDIR=$libraries/xtables
}

init() {
  local stat name
  read -ra stat < /proc/self/stat    # still the outer /proc
  mount_system "$D/var-lib" "$D/log"
  mount --bind "$D/etc/hosts" /etc/hosts
  mount --bind "$D/etc/resolv.conf" /etc/resolv.conf

  hostname $NODE
  ip link set lo up
  ip link add node0 type bridge
  ip address add $IP/24 dev node0
  ip address add $DNS/32 dev node0
  ip link set node0 up
  # Without a default route, the node itself could not reach a Service.
  ip route add $SERVICES dev node0
  echo 1 > /proc/sys/net/ipv4/ip_forward
  echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables
  echo "${stat[0]} ${stat[21]}" > "$D/init.pid"

  export KUBECONFIG=$D/admin.kubeconfig SSL_CERT_FILE=$D/pki/ca.crt PATH=$D/bin:$PATH
  export_iptables_libraries
  supervise registry docker-registry serve "$D/etc/registry.yaml"
  for name in control-plane "${NODES[@]}"; do supervise "$name" "$SELF" _launch_machine "$name"; done
  reap_orphans
}

# Waits for power, and boots the machine in empty cgroups.
launch_machine() {
  local name=$1 dir
  while [[ -e /run/$name.off ]]; do sleep 0.5; done
  echo $$ > "/run/$name.pid"
  for dir in /sys/fs/cgroup/*; do
    [[ ! -d $dir/$name ]] || find "$dir/$name" -depth -type d -delete
    enter_cgroup "$dir/$name"
  done
  exec unshare --mount --cgroup --pid --fork --kill-child --propagation private "$SELF" _boot "$name"
}

boot() {
  mount_system "$D/var-lib/$1" "$D/log/$1"
  if [[ $1 == control-plane ]]; then start_control_plane; else start_kubelet "$1"; fi
  reap_orphans
}

require_inside() {
  [[ /var/lib -ef $D/var-lib ]] || die "run this with \`testkube node exec\`"
}

power() {
  local state=$1 name
  shift
  require_inside
  for name; do
    [[ -f /run/$name.pid ]] || die "there is no machine $name"
    if [[ $state == on ]]; then
      rm -f "/run/$name.off"
    elif [[ ! -e /run/$name.off ]]; then
      touch "/run/$name.off"
      kill -KILL "$(< "/run/$name.pid")"
    fi
  done
}

start_kubelet() {
  local name=$1 setting
  # The kubelet insists on these values, which have no namespace. It reads files of ours; the host keeps its own.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" > "/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /    # new peer groups: nothing propagates to the host
  supervise containerd containerd --config "$D/etc/$name/containerd.toml"
  await "the API server" kubectl get --raw /readyz
  supervise kubelet kubelet --config="$D/etc/$name/kubelet.yaml" --kubeconfig="$D/$name.kubeconfig" \
    --hostname-override="$name" --node-ip=$IP
}

start_control_plane() {
  local admin=--kubeconfig=$D/admin.kubeconfig
  if [[ -n ${DROVER_TEST_OPERATORS:-} ]]; then
    supervise kine env --chdir=/var/lib kine --listen-address 127.0.0.1:2379 --metrics-bind-address 0
  else
    supervise etcd etcd --data-dir /var/lib/etcd --unsafe-no-fsync \
      --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
  fi
  supervise kube-apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$IP \
    --service-cluster-ip-range=$SERVICES --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction --allow-privileged \
    --default-unreachable-toleration-seconds=$EVICTION_SECS --kubelet-preferred-address-types=InternalIP \
    --token-auth-file="$D/pki/tokens.csv" --client-ca-file="$D/pki/ca.crt" \
    --tls-cert-file="$D/pki/server.crt" --tls-private-key-file="$D/pki/server.key" \
    --kubelet-client-certificate="$D/pki/client.crt" --kubelet-client-key="$D/pki/client.key" \
    --service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$D/pki/accounts.key" \
    --service-account-signing-key-file="$D/pki/accounts.key"
  await "the API server" kubectl get --raw /readyz
  supervise kube-controller-manager kube-controller-manager "$admin" --leader-elect=false --secure-port=0 \
    --root-ca-file="$D/pki/ca.crt" --service-account-private-key-file="$D/pki/accounts.key" \
    --node-monitor-grace-period=${NOT_READY_SECS}s --kube-api-qps=100 --kube-api-burst=200 \
    --flex-volume-plugin-dir=/var/lib/kubelet/volume-plugins
  supervise kube-scheduler kube-scheduler "$admin" --leader-elect=false --secure-port=0
  supervise kube-proxy kube-proxy --config="$D/etc/kube-proxy.yaml"
  supervise coredns coredns -conf "$D/etc/Corefile"
}

populate() {
  local i
  await "the registry" crane push "$NODE_IMAGE" $REGISTRY/pause:1
  await "the API server" kubectl get --raw /readyz
  {
    cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
END
    # `local`, because the kubelet applies no fsGroup to hostPath. A released volume is not used again.
    for i in $(seq $VOLUMES); do
      mkdir -p "/var/lib/$NODE/volumes/$i"
      cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-$i}
spec:
  storageClassName: local
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/lib/volumes/$i}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$NODE]}]}]}}
END
    done
  } | kubectl create --validate=false -f - > /dev/null
  await "the nodes" kubectl wait --for=condition=Ready node "${NODES[@]}" --timeout=5s
  await "the default service account" kubectl get serviceaccount default
  kubectl run smoke --image=$REGISTRY/pause:1 --restart=OnFailure -- nc -w 5 kubernetes.default.svc 443 -e true > /dev/null
  await "a Pod to reach a Service" kubectl wait --for=jsonpath='{.status.phase}'=Succeeded pod/smoke --timeout=5s
  kubectl delete pod smoke --wait=false > /dev/null
}

down() {
  local pid dir
  if pid=$(init_pid); then
    kill -KILL "$pid"    # the kernel ends every process of its PID namespace
    while init_pid > /dev/null; do sleep 0.2; done
  fi
  if [[ -f $D/cgroups ]]; then
    while read -r dir; do
      [[ ! -d $dir ]] || await "$dir to empty" find "$dir" -depth -type d -delete
    done < "$D/cgroups"
  fi
  rm -f "$D/init.pid" "$D/cgroups"
}

# Its arguments are a command that wraps the node's outermost process.
up() {
  down
  rm -rf --one-file-system "${D:?}"/{bin,pki,etc,log,var-lib}
  mkdir -p "$D"/{bin,etc,log,var-lib} && mkdir -m 700 "$D/pki"
  credentials
  configuration
  "$@" "$SELF" _launch < /dev/null > "$D/log/init.log" 2>&1 &
  disown
  await "the namespaces" init_pid
  on_node "$SELF" _populate
  echo "node: ready after $SECONDS s; its logs are in $D/log" >&2
}

# kubectl would otherwise write to the caller's home.
export KUBECACHEDIR=$D/etc/kubectl-cache KUBERC=off

action=${1:-}
shift || true
case $action in
  up | run)
    if init_pid > /dev/null; then die "the node is already running; stop it with \`testkube node down\`"; fi
    trap down EXIT
    if [[ $action == up ]]; then
      up setsid
      trap - EXIT
    else
      up setsid setpriv --pdeathsig KILL
      on_node "$@"
    fi
    ;;
  exec) on_node "$@" ;;
  down) down ;;
  on | off) power "$action" "$@" ;;
  iptables)
    require_inside
    export_iptables_libraries
    "$D/bin/iptables" "$@"
    ;;
  _launch) launch ;;
  _init) init ;;
  _launch_machine) launch_machine "$1" ;;
  _boot) boot "$1" ;;
  _populate) populate ;;
  *) die "expected up, exec, down, run, on, off or iptables" ;;
esac
