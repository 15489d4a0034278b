//! Commands that run the hub's own code on a local checkout. Only `plan --live` needs a hub.

pub mod commit;
pub mod lint;
mod live_plan;
pub mod lock;
pub mod plan;
pub mod plan_text;
mod progress;
mod promotions;
mod renames;
pub mod render;
pub mod simulate;

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;

use hub_render::worktree::{RoleError, SourceRole, Worktree};
use hub_render::{ChartCache, KUBE_VERSION, Options, Programs, Renderer};
use proto_model::profile::{FACT_PREFIX, is_valid_fact};

use crate::output;

/// Rendering options. A hub with the same options renders the same output.
#[derive(clap::Args)]
pub struct RenderOptions {
    /// Kubernetes version to assume for clusters whose version is unknown
    #[arg(long, value_name = "VERSION", default_value = KUBE_VERSION)]
    kube_version: String,
    /// Path to the Helm binary [default: helm in PATH]
    #[arg(long, value_name = "FILE")]
    helm: Option<PathBuf>,
    /// Path to the Kustomize binary [default: kustomize in PATH]
    #[arg(long, value_name = "FILE")]
    kustomize: Option<PathBuf>,
    /// Directory with credentials for fetching charts, one subdirectory per credentials name
    #[arg(long, value_name = "DIR")]
    credentials_dir: Option<PathBuf>,
}

impl RenderOptions {
    /// The same options as `drover-hub run` flags.
    #[must_use]
    pub fn arguments(&self) -> Vec<OsString> {
        let mut flags: Vec<OsString> = vec!["--kube-version".into(), self.kube_version.clone().into()];
        let (helm, kustomize) = (("--helm", &self.helm), ("--kustomize", &self.kustomize));
        for (flag, file) in [helm, kustomize, ("--credentials-dir", &self.credentials_dir)] {
            flags.extend(file.iter().flat_map(|file| [flag.into(), file.clone().into_os_string()]));
        }
        flags
    }

    /// Helm and Kustomize are located later, when a bundle first needs them.
    #[must_use]
    pub fn renderer(&self) -> Renderer {
        let (helm, kustomize) = (self.helm.clone(), self.kustomize.clone());
        let programs = Programs::new(Options { helm, kustomize, ..Options::default() });
        let mut charts = cache().map(ChartCache::in_folder).unwrap_or_default();
        if let Some(folder) = self.credentials_dir.clone() {
            charts = charts.with_credentials(move |name| {
                hub_credentials::access(&folder, name).map_err(|error| error.to_string())
            });
        }
        Renderer {
            kube_version: self.kube_version.clone(),
            programs: Arc::new(programs),
            charts,
            ..Renderer::default()
        }
    }
}

/// Selects the source that a directory is read as.
#[derive(clap::Args)]
pub struct SourceOptions {
    /// Directory with the root source's declarations. It must declare the Source named by --as; include its clusters to
    /// check more
    #[arg(long, value_name = "DIR", requires = "name")]
    root: Option<PathBuf>,
    /// Read the files as this source, with the permissions that --root grants it [default: the root source]
    #[arg(long = "as", value_name = "NAME", requires = "root")]
    name: Option<String>,
    /// Assume that every cluster reports this fact, such as kubernetes=1.31 or arch=arm64 (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_fact)]
    fact: Vec<(String, String)>,
}

fn parse_fact(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.trim_start_matches(FACT_PREFIX).split_once('=').unwrap_or_default();
    let key = format!("{FACT_PREFIX}{name}");
    is_valid_fact(&key, value)
        .then(|| (key, value.to_owned()))
        .ok_or("expected one like kubernetes=1.31, kubernetes-patch=1.31.4, distribution=k3s, arch=arm64 or nodes=3")
}

impl SourceOptions {
    /// Reads the root source's declarations if `--root` is set.
    pub fn role(&self) -> Result<SourceRole, RoleError> {
        let role = match (&self.root, &self.name) {
            (Some(root), Some(name)) => SourceRole::of(root, name)?,
            _ => SourceRole::default(),
        };
        Ok(role.with_facts(self.fact.iter().cloned().collect()))
    }
}

/// Says which permissions applied to an additional source. For a tree with bundles but no clusters, which probably is
/// one, suggests `--root` and `--as`.
fn describe_role(role: &SourceRole, tree: &Worktree) {
    tree.assumptions().iter().for_each(|line| output::write_stderr(line));
    if let Some(restriction) = role.restriction() {
        output::write_stderr(&restriction);
    }
    // A defect may be the reason why a cluster is missing.
    let has_no_clusters = tree.clusters().is_empty() && tree.is_complete();
    if *role == SourceRole::default() && has_no_clusters && !tree.catalog().bundles.is_empty() {
        output::write_stderr(
            "read as the root source, but no clusters are declared here; if this is an additional source, pass \
             --root DIR --as NAME, where DIR declares Source NAME, to check it with that source's permissions",
        );
    }
}

/// The chart cache directory, following the XDG convention.
fn cache() -> Option<PathBuf> {
    Some(crate::context::cache_dir()?.join("charts"))
}
