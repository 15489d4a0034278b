//! Decides which clusters `drover up` starts spokes for.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use proto_wire::status::{ClusterDetails, FleetStatus};

use super::hosts::is_host;
use crate::output;

/// The label of the clusters that are generated when the source declares none.
pub const LOCAL_LABEL: (&str, &str) = ("drover.dev/local", "true");
/// No spoke is started for a declared cluster whose [`LOCAL_LABEL`] has this value.
const DISABLED: &str = "off";
/// Generated clusters are named `local-1`, `local-2` and so on.
const LOCAL_PREFIX: &str = "local-";
/// How many clusters to generate without `--clusters`.
pub const CLUSTERS_DEFAULT: u16 = 3;

/// A real cluster to use in place of an in-memory one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubeconfig {
    pub file: PathBuf,
    /// `None` selects the file's current context.
    pub context: Option<String>,
}

impl Kubeconfig {
    /// Parses `FILE[:CONTEXT]`. If a file with the whole name exists, the colon is part of the file name.
    pub fn parse(text: &str) -> Result<Self> {
        let existing = |text: &str| Path::new(text).is_file().then(|| std::path::absolute(text)).transpose();
        if let Some(file) = existing(text)? {
            return Ok(Self { file, context: None });
        }
        if let Some((name, context)) = text.rsplit_once(':')
            && !context.is_empty()
            && let Some(file) = existing(name)?
        {
            return Ok(Self { file, context: Some(context.to_owned()) });
        }
        bail!("kubeconfig {text} not found; expected FILE or FILE:CONTEXT")
    }
}

/// Whether `name` belongs to a generated cluster.
fn is_local(name: &str) -> bool {
    name.strip_prefix(LOCAL_PREFIX).is_some_and(|number| number.parse::<u16>().is_ok())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpokeSpec {
    /// `None` for an in-memory cluster.
    pub kubeconfig: Option<Kubeconfig>,
    /// If false, the cluster's join token adds [`LOCAL_LABEL`].
    pub is_declared: bool,
}

#[must_use]
pub fn is_disabled(cluster: &ClusterDetails) -> bool {
    cluster.labels.get(LOCAL_LABEL.0).is_some_and(|value| value == DISABLED)
}

/// Whether the status has all declared clusters. Until the hub has accepted a commit, it can have some or none.
pub fn are_known(status: &FleetStatus) -> bool {
    status.sources.iter().any(|source| !source.commit.is_empty())
}

/// The Kubernetes spokes to run, by cluster name; `None` until the declared clusters [`are_known`].
/// `has_joined` tells whether a spoke in the work directory has joined under a name.
pub fn wanted(
    status: &FleetStatus,
    has_joined: impl Fn(&str) -> bool,
    count: Option<u16>,
    kubeconfigs: &[Kubeconfig],
) -> Result<Option<BTreeMap<String, SpokeSpec>>> {
    if !are_known(status) {
        return Ok(None);
    }
    // A cluster keeps its workloads when its declaration is removed, so its spoke keeps running too.
    let was_declared = |name: &str| has_joined(name) && !is_local(name);
    let declared: Vec<&str> = status
        .clusters
        .iter()
        .filter(|cluster| (cluster.declared || was_declared(&cluster.name)) && !is_disabled(cluster))
        .filter(|cluster| !is_host(cluster))
        .map(|cluster| cluster.name.as_str())
        .collect();
    let is_declared = !declared.is_empty() || status.clusters.iter().any(|cluster| cluster.declared);
    let names: Vec<String> = if is_declared {
        declared.into_iter().map(str::to_owned).collect()
    } else {
        let count =
            if kubeconfigs.is_empty() { usize::from(count.unwrap_or(CLUSTERS_DEFAULT)) } else { kubeconfigs.len() };
        (1..=count).map(|number| format!("{LOCAL_PREFIX}{number}")).collect()
    };
    if kubeconfigs.len() > names.len() {
        bail!(
            "got {} kubeconfigs, but the source declares only {}: {}\ndeclare more clusters or pass fewer \
             --kubeconfig flags",
            kubeconfigs.len(),
            output::count(names.len() as u64, "cluster"),
            names.join(", ")
        );
    }
    let wanted = if kubeconfigs.is_empty() {
        names.into_iter().map(|name| (name, SpokeSpec { kubeconfig: None, is_declared })).collect()
    } else {
        let start = |(name, kubeconfig): (String, &Kubeconfig)| {
            (name, SpokeSpec { kubeconfig: Some(kubeconfig.clone()), is_declared })
        };
        names.into_iter().zip(kubeconfigs).map(start).collect()
    };
    Ok(Some(wanted))
}
