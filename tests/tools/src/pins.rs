//! Pinned versions of the external programs that tests use, and where each one comes from.

use sha2::{Digest, Sha256};

/// An external program that tests use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Program {
    Etcd,
    KubeApiserver,
    /// The oldest version that Drover supports. It has no source build, so it is installed on first use.
    #[value(skip)]
    OldestKubeApiserver,
    KubeControllerManager,
    KubeScheduler,
    Kubectl,
    Kustomize,
    Kwok,
    Helm,
    Gitea,
    Nginx,
    Haproxy,
    Tinyproxy,
    Ssh,
    Gpg,
    Buf,
    Bubblewrap,
    Prometheus,
    Promtool,
    Nextest,
    Node,
    Chromium,
    Sops,
    AgeKeygen,
    Registry,
    Crane,
    Cosign,
    AnsiblePlaybook,
    Sshd,
    Ruff,
    Mypy,
    Shellcheck,
    CargoDeny,
    Actionlint,
    Mdbook,
    CargoAuditable,
    Syft,
    Kubelet,
    KubeProxy,
    Coredns,
    Containerd,
    Runc,
    CniPlugins,
    Iptables,
    Busybox,
    ArgoRollouts,
    Flagger,
    PrometheusOperator,
    ClusterApi,
    Kine,
}

/// One way to obtain a program.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// Any version that is already on `PATH`.
    Path,
    /// A prebuilt conda-forge package, installed with micromamba.
    Conda(&'static str),
    /// Those of these prebuilt Debian packages that the release has, unpacked into the cache without root.
    Debian(&'static [&'static str]),
    /// Debian's Chromium with the libraries that this machine lacks, unpacked in the same way.
    DebianChromium,
    /// A Go package, built with the dependencies that a module under `go/` pins.
    Go(&'static Module, &'static str),
    /// `go install PACKAGE@VERSION`.
    GoInstall(&'static str),
    /// `cargo install CRATE@VERSION`.
    Cargo(&'static str),
    /// One or more `PACKAGE==VERSION` from PyPI, separated by spaces, in a virtual environment.
    Pip(&'static str),
}

/// With the libraries that a base system lacks, as Debian 12 and 13 name them.
const HAPROXY_DEB: Source = Source::Debian(&[
    "haproxy",
    "liblua5.3-0",
    "liblua5.4-0",
    "libopentracing-c-wrapper0",
    "libopentracing-c-wrapper0t64",
    "libopentracing1",
    "libjemalloc2",
]);

/// With the libraries that a base system lacks.
const IPTABLES_DEB: Source =
    Source::Debian(&["iptables", "libxtables12", "libmnl0", "libnftnl11", "libnetfilter-conntrack3", "libnfnetlink0"]);

impl Program {
    /// The programs that only the real node needs.
    pub(crate) const NODE_ONLY: [Self; 8] = [
        Self::Kubelet,
        Self::KubeProxy,
        Self::Coredns,
        Self::Containerd,
        Self::Runc,
        Self::CniPlugins,
        Self::Iptables,
        Self::Busybox,
    ];

    /// The programs that only `make test-operators` needs.
    pub(crate) const OPERATORS_ONLY: [Self; 5] =
        [Self::ArgoRollouts, Self::Flagger, Self::PrometheusOperator, Self::ClusterApi, Self::Kine];

    /// The programs that no test needs: those for the manual and the packages.
    pub(crate) const PUBLISHING_ONLY: [Self; 4] = [Self::Actionlint, Self::Mdbook, Self::CargoAuditable, Self::Syft];

    /// The name of its executable.
    #[must_use]
    pub fn file_name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::KubeApiserver | Self::OldestKubeApiserver => "kube-apiserver",
            Self::KubeControllerManager => "kube-controller-manager",
            Self::KubeScheduler => "kube-scheduler",
            Self::Kubectl => "kubectl",
            Self::Kustomize => "kustomize",
            Self::Kwok => "kwok",
            Self::Helm => "helm",
            Self::Gitea => "gitea",
            Self::Nginx => "nginx",
            Self::Haproxy => "haproxy",
            Self::Tinyproxy => "tinyproxy",
            Self::Ssh => "ssh",
            Self::Gpg => "gpg",
            Self::Buf => "buf",
            Self::Bubblewrap => "bwrap",
            Self::Prometheus => "prometheus",
            Self::Promtool => "promtool",
            Self::Nextest => "cargo-nextest",
            Self::Node => "node",
            Self::Chromium => "chromium",
            Self::Sops => "sops",
            Self::AgeKeygen => "age-keygen",
            Self::Registry => "docker-registry",
            Self::Crane => "crane",
            Self::Cosign => "cosign",
            Self::AnsiblePlaybook => "ansible-playbook",
            Self::Sshd => "sshd",
            Self::Ruff => "ruff",
            Self::Mypy => "mypy",
            Self::Shellcheck => "shellcheck",
            Self::CargoDeny => "cargo-deny",
            Self::Actionlint => "actionlint",
            Self::Mdbook => "mdbook",
            Self::CargoAuditable => "cargo-auditable",
            Self::Syft => "syft",
            Self::Kubelet => "kubelet",
            Self::KubeProxy => "kube-proxy",
            Self::Coredns => "coredns",
            Self::Containerd => "containerd",
            Self::Runc => "runc",
            // One of the plugins, which share a folder.
            Self::CniPlugins => "host-local",
            Self::Iptables => "xtables-nft-multi",
            Self::Busybox => "busybox",
            Self::ArgoRollouts => "argo-rollouts",
            Self::Flagger => "flagger",
            Self::PrometheusOperator => "prometheus-operator",
            Self::ClusterApi => "cluster-api",
            Self::Kine => "kine",
        }
    }

    /// Its sources in order of preference: a prebuilt package takes seconds, a source build minutes.
    pub(crate) fn sources(self) -> &'static [Source] {
        use Source::{Cargo, Conda, Debian, Go, GoInstall, Path, Pip};
        match self {
            // The packaged etcd is 3.4.16, which is too old for streaming lists.
            Self::Etcd => &[Go(&KUBERNETES, "go.etcd.io/etcd/server/v3")],
            Self::KubeApiserver | Self::KubeControllerManager | Self::KubeScheduler if wants_oldest_kubernetes() => {
                &[OLDEST_SERVER]
            }
            Self::OldestKubeApiserver => &[OLDEST_SERVER],
            Self::KubeApiserver => &[SERVER, Go(&KUBERNETES, "k8s.io/kubernetes/cmd/kube-apiserver")],
            Self::KubeControllerManager => &[SERVER, Go(&KUBERNETES, "k8s.io/kubernetes/cmd/kube-controller-manager")],
            Self::KubeScheduler => &[SERVER, Go(&KUBERNETES, "k8s.io/kubernetes/cmd/kube-scheduler")],
            Self::Kubectl => &[Conda("kubernetes-client=1.34.3"), Go(&KUBERNETES, "k8s.io/kubernetes/cmd/kubectl")],
            Self::Kustomize => &[Conda("kustomize=5.8.1"), Go(&KUBERNETES, "sigs.k8s.io/kustomize/kustomize/v5")],
            Self::Kwok => &[Go(&KWOK, "sigs.k8s.io/kwok/cmd/kwok")],
            Self::Helm => &[Conda("kubernetes-helm=4.2.0"), Go(&HELM, "helm.sh/helm/v4/cmd/helm")],
            Self::Gitea => &[Conda("gitea=1.25.5"), Go(&GITEA, "code.gitea.io/gitea")],
            Self::Nginx => &[Path, Conda("nginx=1.30.0"), Debian(&["nginx"])],
            Self::Haproxy => &[Path, HAPROXY_DEB],
            Self::Tinyproxy => &[Path, Debian(&["tinyproxy-bin"])],
            Self::Ssh => &[Path, Conda("openssh=10.2p1"), Debian(&["openssh-client"])],
            Self::Gpg => &[Path, Conda("gnupg=2.5.18"), Debian(&["gpg"])],
            Self::Buf => &[Conda("buf=1.66.0"), GoInstall("github.com/bufbuild/buf/cmd/buf@v1.66.0")],
            Self::Bubblewrap => &[Conda("bubblewrap=0.11.1"), Debian(&["bubblewrap"])],
            Self::Prometheus => &[
                Conda("prometheus=2.34.0"),
                PROMETHEUS_DEB,
                GoInstall("github.com/prometheus/prometheus/cmd/prometheus@v0.316.0"),
            ],
            // The conda-forge package has no promtool.
            Self::Promtool => &[PROMETHEUS_DEB, GoInstall("github.com/prometheus/prometheus/cmd/promtool@v0.316.0")],
            Self::Nextest => &[Conda("cargo-nextest=0.9.132"), Cargo("cargo-nextest@0.9.132")],
            Self::Node => &[Path, Conda("nodejs=26.10.0")],
            Self::Chromium => &[Path, Source::DebianChromium],
            Self::Sops => &[Conda("go-sops=3.13.1"), GoInstall("github.com/getsops/sops/v3/cmd/sops@v3.13.1")],
            Self::AgeKeygen => &[Conda("age=1.3.1"), Debian(&["age"])],
            Self::Registry => &[Debian(&["docker-registry"])],
            Self::Crane => {
                &[Conda("crane=0.21.6"), GoInstall("github.com/google/go-containerregistry/cmd/crane@v0.21.6")]
            }
            Self::Cosign => &[Conda("cosign=3.0.4"), GoInstall("github.com/sigstore/cosign/v3/cmd/cosign@v3.0.4")],
            // ansible-core prints a deprecation warning with cryptography 51.
            Self::AnsiblePlaybook => &[Conda("ansible-core=2.20.3"), Pip("ansible-core==2.22.1 cryptography==50.0.2")],
            Self::Sshd => &[Conda("openssh=10.2p1"), Debian(&["openssh-server"])],
            Self::Ruff => &[Conda("ruff=0.16.9"), Pip("ruff==0.17.8")],
            Self::Mypy => &[Conda("mypy=2.3.0"), Pip("mypy==2.5.0")],
            Self::Shellcheck => &[Conda("shellcheck=0.11.0"), Debian(&["shellcheck"])],
            Self::CargoDeny => &[Conda("cargo-deny=0.19.0"), Cargo("cargo-deny@0.19.0")],
            Self::Actionlint => {
                &[Conda("actionlint=1.7.12"), GoInstall("github.com/rhysd/actionlint/cmd/actionlint@v1.7.12")]
            }
            Self::Mdbook => &[Conda("mdbook=0.5.2"), Cargo("mdbook@0.5.2")],
            Self::CargoAuditable => &[Cargo("cargo-auditable@0.7.7")],
            Self::Syft => &[Conda("syft=1.44.0"), GoInstall("github.com/anchore/syft/cmd/syft@v1.44.0")],
            Self::Kubelet | Self::KubeProxy => &[Conda("kubernetes-node=1.34.3")],
            Self::Coredns => &[Conda("coredns=1.8.4")],
            Self::Containerd => &[Debian(&["containerd"])],
            Self::Runc => &[Debian(&["runc"])],
            Self::CniPlugins => &[Debian(&["containernetworking-plugins"])],
            Self::Iptables => &[IPTABLES_DEB],
            Self::Busybox => &[Debian(&["busybox-static"])],
            Self::ArgoRollouts => &[Go(&ARGO_ROLLOUTS, "github.com/argoproj/argo-rollouts/cmd/rollouts-controller")],
            Self::Flagger => &[Go(&OPERATORS, "github.com/fluxcd/flagger/cmd/flagger")],
            Self::PrometheusOperator => {
                &[Go(&OPERATORS, "github.com/prometheus-operator/prometheus-operator/cmd/operator")]
            }
            Self::ClusterApi => &[Go(&OPERATORS, "sigs.k8s.io/cluster-api/core")],
            Self::Kine => &[Go(&KINE, "github.com/k3s-io/kine")],
        }
    }
}

const SERVER: Source = Source::Conda("kubernetes-server=1.34.3");
const OLDEST_SERVER: Source = Source::Conda("kubernetes-server=1.30.3");
/// Some releases package promtool separately.
const PROMETHEUS_DEB: Source = Source::Debian(&["prometheus", "promtool"]);

/// Whether `DROVER_TEST_KUBERNETES=oldest` asks for the oldest version that Drover supports.
pub(crate) fn wants_oldest_kubernetes() -> bool {
    std::env::var_os("DROVER_TEST_KUBERNETES").is_some_and(|value| value == "oldest")
}

impl Source {
    /// The program that installs from this source.
    pub(crate) fn installer(self) -> Option<&'static str> {
        match self {
            Self::Path => None,
            Self::Conda(_) => Some("micromamba"),
            Self::Debian(_) | Self::DebianChromium => Some("apt-get"),
            Self::Go(..) | Self::GoInstall(_) => Some("go"),
            Self::Cargo(_) => Some("cargo"),
            Self::Pip(_) => Some("python3"),
        }
    }

    /// The name of the cache folder, which changes with the pinned version.
    pub(crate) fn cache_key(self, program: Program) -> String {
        let digest = |parts: &[&str]| hex::encode(&Sha256::digest(parts.join("\0"))[..8]);
        let name = program.file_name();
        match self {
            Self::Path => name.to_owned(),
            Self::Conda(package) => package.replace('=', "-"),
            Self::Debian(packages) => format!("{}-debian", packages.join("-")),
            Self::DebianChromium => format!("{name}-debian"),
            Self::Go(module, package) => {
                format!("{name}-{}", digest(&[package, module.go_mod, module.go_sum, module.tags, &module.ldflags()]))
            }
            Self::GoInstall(package) | Self::Cargo(package) | Self::Pip(package) => {
                format!("{name}-{}", digest(&[package]))
            }
        }
    }
}

/// A Go module whose `tool` directives name the programs to build. Programs with conflicting dependencies get separate
/// modules.
pub(crate) struct Module {
    pub(crate) go_mod: &'static str,
    pub(crate) go_sum: &'static str,
    /// Build tags.
    pub(crate) tags: &'static str,
}

const KUBERNETES: Module = Module {
    go_mod: include_str!("../go/kubernetes/go.mod"),
    go_sum: include_str!("../go/kubernetes/go.sum"),
    tags: "",
};

const KWOK: Module =
    Module { go_mod: include_str!("../go/kwok/go.mod"), go_sum: include_str!("../go/kwok/go.sum"), tags: "" };

const HELM: Module =
    Module { go_mod: include_str!("../go/helm/go.mod"), go_sum: include_str!("../go/helm/go.sum"), tags: "" };

const GITEA: Module = Module {
    go_mod: include_str!("../go/gitea/go.mod"),
    go_sum: include_str!("../go/gitea/go.sum"),
    tags: "sqlite sqlite_unlock_notify",
};

const OPERATORS: Module =
    Module { go_mod: include_str!("../go/operators/go.mod"), go_sum: include_str!("../go/operators/go.sum"), tags: "" };

const ARGO_ROLLOUTS: Module = Module {
    go_mod: include_str!("../go/argo-rollouts/go.mod"),
    go_sum: include_str!("../go/argo-rollouts/go.sum"),
    tags: "",
};

const KINE: Module =
    Module { go_mod: include_str!("../go/kine/go.mod"), go_sum: include_str!("../go/kine/go.sum"), tags: "" };

/// The folders of a controller's source that its tests apply: the module, the folder, and its name in the cache.
pub(crate) const MANIFESTS: [(Program, &str, &str, &str); 5] = [
    (Program::ArgoRollouts, "github.com/argoproj/argo-rollouts", "manifests/crds", "crds"),
    (Program::Flagger, "github.com/fluxcd/flagger", "charts/flagger/crds", "crds"),
    (
        Program::PrometheusOperator,
        "github.com/prometheus-operator/prometheus-operator",
        "example/prometheus-operator-crd",
        "crds",
    ),
    (Program::ClusterApi, "sigs.k8s.io/cluster-api", "core/config/crd/bases", "crds"),
    (Program::ClusterApi, "sigs.k8s.io/cluster-api", "core/config/webhook", "webhooks"),
];

/// The module and folder that contain kwok's stages.
pub(crate) const STAGES: (&str, &str) = ("sigs.k8s.io/kwok", "kustomize/stage/fast");

/// The folders of Gitea's source that it reads at run time.
pub(crate) const GITEA_FILES: (&str, [&str; 3]) = ("code.gitea.io/gitea", ["options", "public", "templates"]);

impl Module {
    /// Linker flags that strip symbols and set the reported version, as the upstream builds do.
    pub(crate) fn ldflags(&self) -> String {
        if let Some(version) = self.required("helm.sh/helm/v4") {
            return format!("-s -w -X helm.sh/helm/v4/internal/version.version={version}");
        }
        let Some(version) = self.required("k8s.io/kubernetes") else {
            return "-s -w".into();
        };
        let minor = version.split('.').nth(1).unwrap_or_default();
        let base = "k8s.io/component-base/version";
        format!("-s -w -X {base}.gitVersion={version} -X {base}.gitMajor=1 -X {base}.gitMinor={minor}")
    }

    /// The version of a module that go.mod requires.
    fn required(&self, module: &str) -> Option<&'static str> {
        self.go_mod.lines().find_map(|line| {
            let mut words = line.trim().trim_start_matches("require ").split_whitespace();
            (words.next() == Some(module)).then(|| words.next()).flatten().filter(|version| version.starts_with('v'))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULES: [&Module; 7] = [&KUBERNETES, &KWOK, &HELM, &GITEA, &OPERATORS, &ARGO_ROLLOUTS, &KINE];

    #[test]
    fn programs_report_their_pinned_versions() {
        let flags = KUBERNETES.ldflags();
        assert!(flags.contains("gitVersion=v1.") && flags.contains("gitMajor=1"), "{flags}");
        assert_eq!(KWOK.ldflags(), "-s -w");
        let flags = HELM.ldflags();
        assert!(flags.contains("version.version=v4."), "{flags}");
    }

    #[test]
    fn a_module_has_a_cache_of_its_own() {
        let digests: Vec<String> =
            MODULES.iter().map(|module| Source::Go(module, "x").cache_key(Program::Etcd)).collect();
        let distinct: std::collections::BTreeSet<&String> = digests.iter().collect();
        assert_eq!(distinct.len(), MODULES.len());
    }
}
