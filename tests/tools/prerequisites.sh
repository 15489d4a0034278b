#!/usr/bin/env bash
# Names everything that this machine lacks for a tier of tests or for `make dist`, with the remedy. It runs before anything is built.
# --some is for a selection of tests: a prerequisite that few tests have then only causes a warning.
# --lint adds the prerequisites of `make lint`.
set -uo pipefail
case "$*" in
  quick | smoke | system | dist | 'quick --lint' | 'smoke --lint' | 'system --lint') is_complete=true ;;
  'quick --some' | 'system --some') is_complete=false ;;
  *) echo 'usage: prerequisites.sh quick|smoke|system [--lint], quick|system --some, or prerequisites.sh dist' >&2; exit 2 ;;
esac
cache=${DROVER_TEST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/drover}
go_min=$(sed -n 's/^go //p' "$(dirname "$0")"/go/*/go.mod | cut -d. -f1,2 | sort -V | tail -1)
python_min=3.15
node_min=26
export GOTOOLCHAIN=local
status=0
declare -A used_installers=() needed_gib=() free_gib=()

warning() { printf 'warning: missing %s\n  %s\n' "$1" "$2" >&2; }
missing() { printf 'error: missing %s\n  %s\n' "$1" "$2" >&2; status=1; }
missing_for_few() { if $is_complete; then missing "$@"; else warning "$@"; fi; }
on_path() { type -P "$1" >/dev/null; }
has_python() { python3 -c "import sys; sys.exit(sys.version_info < (${python_min/./, }))" 2>/dev/null; }

can_install_with() {
  local version
  case $1 in
    go) version=$(go env GOVERSION) && printf '%s\n' "go$go_min" "$version" | sort -VC ;;
    python3) has_python && python3 -c 'import ensurepip' ;;
    *) on_path "$1" ;;
  esac 2>/dev/null
}

is_cached() {
  local path
  for path in "$cache"/*/{,usr/}{bin,sbin}/"$1"; do
    [ -f "$path" ] && return
  done
}

# Usage: tools 'SOURCE...' PROGRAM..., where a source is PATH or an installer. A test compares them with src/pins.rs.
tools() {
  local name installer absent=() remedy=''
  for name in "${@:2}"; do
    is_cached "$name" || { [[ $1 == PATH* ]] && on_path "$name"; } || absent+=("$name")
  done
  [ ${#absent[@]} = 0 ] && return
  for installer in ${1#PATH}; do
    if can_install_with "$installer"; then
      used_installers[$installer]=1
      return
    fi
    case $installer in
      go) installer="Go $go_min+" ;;
      python3) installer="Python $python_min+ with venv" ;;
    esac
    remedy+="${remedy:+ or }$installer"
  done
  missing "an installer for ${absent[*]}" "put $remedy on PATH"
}

# Adds up the space for each file system, because the caches often share one.
reserve() {
  local path=$2 free_kib mount
  until [ -e "$path" ]; do path=$(dirname "$path"); done
  read -r _ _ _ free_kib _ mount < <(df -Pk "$path" | tail -1) || return
  free_gib[$mount]=$((free_kib >> 20))
  needed_gib[$mount]=$((${needed_gib[$mount]:-0} + $1))
}

check_disk() {
  local mount
  # etcd reserves 64 MB for each cluster, and audit logs grow.
  reserve 2 "${TMPDIR:-/tmp}"
  [ ${#used_installers[@]} = 0 ] || reserve 1 "$cache"
  if [ -n "${used_installers[go]:-}" ]; then
    reserve 2 "$(go env GOMODCACHE)"
    reserve 5 "$(go env GOCACHE)"
  fi
  for mount in "${!needed_gib[@]}"; do
    [ "${free_gib[$mount]}" -ge "${needed_gib[$mount]}" ] ||
      missing "disk space: $mount has ${free_gib[$mount]} GiB free, and needs ${needed_gib[$mount]}" \
        'free some, or point TMPDIR, DROVER_TEST_CACHE, GOCACHE and GOMODCACHE elsewhere'
  done
}

on_path cargo || missing cargo 'install Rust with rustup'
on_path cc || missing cc 'install a C compiler (Debian: apt install gcc libc6-dev)'
on_path git || missing git 'install Git (Debian: apt install git)'
on_path make || missing make 'install GNU Make (Debian: apt install make)'
if [ "$1" = dist ]; then
  on_path mmdebstrap || missing mmdebstrap 'install it (Debian: apt install mmdebstrap debian-archive-keyring)'
  can_install_with go || missing "Go $go_min+" 'put it on PATH; it builds Helm and Kustomize for the hub image'
  exit "$status"
fi
# Tests compile tests/wire/src/faults.c.
if on_path cc && ! cc -std=c23 -E -x c /dev/null >/dev/null 2>&1; then
  missing_for_few 'C23 support in cc' 'put GCC 16 on PATH as cc (conda-forge: gcc=16)'
fi
tools 'micromamba go' buf helm kubectl kustomize sops
tools 'micromamba apt-get' age-keygen
tools 'micromamba cargo' cargo-nextest
tools 'PATH micromamba apt-get' gpg
if [ "${2:-}" = --lint ]; then
  has_python || missing "Python $python_min+" "put it on PATH as python3 (conda-forge: python=$python_min)"
elif [ "$1" = quick ]; then
  exit "$status"
fi

tools 'micromamba apt-get' shellcheck
tools 'micromamba cargo' cargo-deny
tools 'micromamba python3' ansible-playbook mypy ruff
tools 'PATH micromamba' node
# A Node.js on PATH is used instead of the pinned one.
if on_path node && ! { on_path npm && printf '%s\n' "v$node_min" "$(node --version)" | sort -VC; }; then
  missing_for_few "Node.js $node_min+ with npm" 'upgrade the node on PATH, or remove it so that micromamba installs one'
fi
[ "$1" != quick ] || exit "$status"

tools 'go' etcd kwok
tools 'micromamba go' kube-apiserver kube-controller-manager kube-scheduler
if [ -z "${DROVER_TEST_CHROMIUM:-}" ]; then
  tools 'PATH apt-get' chromium
fi
tools 'PATH micromamba apt-get' ssh
[ "$1" = system ] || exit "$status"

tools 'micromamba go' cosign crane gitea
tools 'micromamba apt-get' bwrap sshd
tools 'micromamba apt-get go' prometheus
tools 'apt-get' docker-registry
tools 'apt-get go' promtool
tools 'PATH apt-get' haproxy tinyproxy
tools 'PATH micromamba apt-get' nginx
on_path micromamba || warning micromamba 'without it, Kubernetes 1.30 cannot be installed, and its one test is left out'
on_path kill || missing_for_few kill 'install procps (Debian: apt install procps)'

if on_path unshare && ! unshare --user --map-root-user --net --mount true 2>/dev/null; then
  missing_for_few 'user namespaces, for bubblewrap' \
    'Ubuntu: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0; Docker: --privileged'
fi
# kube-apiserver keeps hundreds of connections. Go programs raise their soft limit, and Rust programs keep it.
if [ "$(ulimit -Sn)" -lt 1024 ] || [ "$(ulimit -Hn)" -lt 4096 ]; then
  missing "file descriptors: the limits are $(ulimit -Sn) (soft) and $(ulimit -Hn) (hard)" \
    'raise them to 1024 and 4096 with ulimit -n, or in /etc/security/limits.conf'
fi
check_disk
exit "$status"
