//! A team's commits, and the revision that each asks of a cluster.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::setup::Bundle;

pub type Cluster = &'static str;
pub type Region = &'static str;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum App {
    Web,
    Db,
}

impl App {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::Db => "db",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Env {
    Dev,
    Staging,
    Prod,
}

impl Env {
    pub const ALL: [Self; 3] = [Self::Dev, Self::Staging, Self::Prod];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Staging => "staging",
            Self::Prod => "prod",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub struct Labels {
    pub env: Env,
    pub region: Region,
    pub is_canary: bool,
}

impl Labels {
    /// An ordinary store. A cluster that Git does not declare has these labels from its join token.
    pub const STORE: Self = Self { env: Env::Prod, region: "eu", is_canary: false };
}

/// The clusters that a variable or a freeze applies to, from the lowest precedence to the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub enum Scope {
    Fleet,
    Env(Env),
    Region(Region),
    Cluster(Cluster),
}

impl Scope {
    #[must_use]
    pub fn covers(self, cluster: Cluster, labels: Labels) -> bool {
        match self {
            Self::Fleet => true,
            Self::Env(env) => labels.env == env,
            Self::Region(region) => labels.region == region,
            Self::Cluster(name) => name == cluster,
        }
    }
}

/// Where a workload with a tag becomes healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quality {
    #[default]
    Good,
    BadInStores,
    /// In all stores but `store1`, which is the first canary.
    BadInMostStores,
    Bad,
    /// Healthy, but it fails the metric gates.
    Slow,
    /// Healthy, but it keeps [`REMOTE_STORE`] from opening connections.
    CutsOff,
    /// For `db`: healthy, but `web` fails beside it.
    BreaksWeb,
}

impl Quality {
    const ALL: [Self; 7] =
        [Self::Good, Self::BadInStores, Self::BadInMostStores, Self::Bad, Self::Slow, Self::CutsOff, Self::BreaksWeb];
}

pub const REMOTE_STORE: Cluster = "store3";

/// The two tags of a workload, each of which has an ImagePolicy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Image {
    Manifest,
    Default,
}

/// An image tag, named after the commit that introduced it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tag {
    pub commit: usize,
    pub quality: Quality,
}

impl Tag {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let commit = text.strip_prefix('v')?.split('-').next()?.parse().ok()?;
        let tags = Quality::ALL.map(|quality| Self { commit, quality });
        tags.into_iter().find(|tag| tag.to_string() == text)
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = match self.quality {
            Quality::Good => "",
            Quality::BadInStores => "-bad-in-stores",
            Quality::BadInMostStores => "-bad-in-most-stores",
            Quality::Bad => "-bad",
            Quality::Slow => "-slow",
            Quality::CutsOff => "-cuts-off",
            Quality::BreaksWeb => "-breaks-web",
        };
        write!(f, "v{}{suffix}", self.commit)
    }
}

/// The content and variables of one application in one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revision {
    pub manifest: Tag,
    pub variable: Tag,
    /// Whether the application has the ConfigMap that the team moves between its applications.
    pub has_config_map: bool,
}

impl Revision {
    #[must_use]
    pub fn is_healthy_in(self, cluster: Cluster) -> bool {
        [self.manifest, self.variable].iter().all(|tag| match tag.quality {
            Quality::Good | Quality::Slow | Quality::BreaksWeb => true,
            Quality::CutsOff => cluster != REMOTE_STORE,
            Quality::BadInStores => !cluster.starts_with("store"),
            Quality::BadInMostStores => !cluster.starts_with("store") || cluster == "store1",
            Quality::Bad => false,
        })
    }

    #[must_use]
    pub fn has(self, quality: Quality) -> bool {
        self.manifest.quality == quality || self.variable.quality == quality
    }

    #[must_use]
    pub fn cuts_off(self, cluster: Cluster) -> bool {
        self.has(Quality::CutsOff) && cluster == REMOTE_STORE
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let config_map = if self.has_config_map { ", ConfigMap" } else { "" };
        write!(f, "(manifest {}, variable {}{config_map})", self.manifest, self.variable)
    }
}

/// Everything in Git about one application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    pub manifest: Tag,
    pub default: Tag,
    pub values: BTreeMap<Scope, Tag>,
    pub has_config_map: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freeze {
    pub scope: Scope,
    pub until_millis: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tree {
    pub clusters: BTreeMap<Cluster, Labels>,
    /// Indexed by [`App`].
    pub apps: [Content; 2],
    /// How often the bundle that deploys `web` to production was renamed.
    pub renames: u32,
    pub freeze: Option<Freeze>,
    /// Whether the last of those renames lacks `replaces`, as when a folder under `folders` is renamed.
    pub is_folder_renamed: bool,
    /// Whether the ConfigMap `assets` has moved from `web` to the bundle [`EXTRAS`].
    pub is_split: bool,
    /// Whether the last wave has been given an approval.
    pub has_added_approval: bool,
    /// Whether the policy of the bundles without stages is `waves: [{}]`.
    pub is_all_at_once: bool,
}

/// A bundle without a workload. The rules do not judge its rows in the views.
pub const EXTRAS: &str = "extras";

impl Tree {
    #[must_use]
    pub fn content(&self, app: App) -> &Content {
        &self.apps[app as usize]
    }

    #[must_use]
    pub fn labels(&self, cluster: Cluster) -> Labels {
        self.clusters.get(cluster).copied().unwrap_or(Labels::STORE)
    }

    #[must_use]
    pub fn revision(&self, app: App, cluster: Cluster) -> Revision {
        self.revision_with(app, cluster, self.labels(cluster))
    }

    #[must_use]
    pub fn revision_with(&self, app: App, cluster: Cluster, labels: Labels) -> Revision {
        let content = self.content(app);
        let value = content.values.iter().rfind(|(scope, _)| scope.covers(cluster, labels));
        let variable = value.map_or(content.default, |(_, tag)| *tag);
        Revision { manifest: content.manifest, variable, has_config_map: content.has_config_map }
    }

    /// The declared clusters that a bundle targets.
    pub fn targets(&self, bundle: Bundle) -> impl Iterator<Item = Cluster> {
        self.clusters.iter().filter(move |(_, labels)| bundle.targets(labels.env)).map(|(name, _)| *name)
    }

    /// The former names of a bundle, and then its current one.
    #[must_use]
    pub fn names(&self, bundle: Bundle) -> Vec<String> {
        let stage = bundle.stage.map(|env| format!("-{}", env.name())).unwrap_or_default();
        let first = format!("{}{stage}", bundle.app.name());
        let renames = if bundle.app == App::Web && bundle.targets(Env::Prod) { self.renames } else { 0 };
        (0..=renames).map(|count| if count == 0 { first.clone() } else { format!("{first}-{}", count + 1) }).collect()
    }

    #[must_use]
    pub fn name(&self, bundle: Bundle) -> String {
        self.names(bundle).pop().unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// Commits are numbered from 0 in the order of their pushes.
    pub number: usize,
    /// The numbers of the earlier commits on its branch, oldest first.
    pub ancestors: Vec<usize>,
    pub subject: String,
    /// Set if the hub made the commit.
    pub updated_image: Option<Image>,
    pub tree: Tree,
}

impl Commit {
    #[must_use]
    pub fn includes(&self, number: usize) -> bool {
        number == self.number || self.ancestors.contains(&number)
    }
}

/// A commit id that shows the commit's number: commit 12 is `c012cccc…`.
#[must_use]
pub fn commit_id(number: usize) -> String {
    format!("{:c<40}", format!("c{number:03}"))
}

#[must_use]
pub fn commit_number(id: &str) -> Option<usize> {
    id.strip_prefix('c')?.get(..3)?.parse().ok()
}
