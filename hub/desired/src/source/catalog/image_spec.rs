//! The spec types of image policies and of the permission to declare them. Their doc comments are the schema
//! descriptions.

use std::collections::BTreeSet;
use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::amount::DurationSpec;
use crate::source::image::chart::{self, Location};
use crate::source::image::{Order, TagSelection};

/// Watches an image repository or a Helm chart, and commits its newest image or version to the marked lines of this
/// source. Set exactly one of `semver`, `order` and `tag`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ImagePolicySpec {
    /// The image's name without a tag, such as `ghcr.io/acme/web`. Without a registry, it is on Docker Hub. With `chart`,
    /// the URL in the bundle's `repo` or `oci`.
    pub repository: String,
    /// Watches this Helm chart, and commits each new version with its pin in `drover.lock`. Needs `semver`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chart: Option<String>,
    /// Chooses the highest version in this range, such as `>=1.2.0 <2.0.0` or `1.x`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub semver: Option<String>,
    /// Chooses the highest tag in this order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<Order>,
    /// With `order`, chooses the lowest tag instead.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub reverse: bool,
    /// Follows the digest of this one tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// A regular expression. Tags that do not match it are skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The part of a tag to compare, as groups of `pattern`: `$1` or `$name`. Defaults to the whole tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extract: Option<String>,
    /// How often to poll the registry. Defaults to 5m. A webhook triggers a poll immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval: Option<DurationSpec>,
    /// Name of a folder in the hub's credentials directory, with the registry's login or CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// Connects to the registry without TLS.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub plain_http: bool,
    /// A public key in PEM. An image is committed only if cosign has signed it with this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cosign_key: Option<String>,
    /// How to write to the source's repository.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub git: ImageGit,
}

/// How new images are written to Git.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ImageGit {
    /// The branch to push to. Defaults to the one that the source follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Opens a pull request from `branch`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub pull_request: bool,
    /// The API for pull requests. It is known for github.com, gitlab.com and codeberg.org.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge: Option<Forge>,
    /// Name of a folder in the hub's credentials directory, with write access. Defaults to the source's credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// Name of a folder in the hub's credentials directory, with the file `signing-key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing_key: Option<String>,
    /// The author and committer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<CommitAuthor>,
}

/// The author of commits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CommitAuthor {
    /// Defaults to Drover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Defaults to drover@localhost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
}

/// The API of a Git server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Forge {
    /// GitHub or GitHub Enterprise.
    GitHub,
    /// GitLab.
    GitLab,
    /// Gitea or Forgejo.
    #[serde(alias = "forgejo")]
    Gitea,
}

/// The limits of a source's image policies, which use the hub's network access and credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MayImages {
    /// The image repositories that the source may watch.
    pub repositories: Vec<AllowedRepository>,
    /// Glob patterns of the branches that a policy may name in `git.branch`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub branches: Vec<String>,
    /// Names that a policy may use as `git.credentials` or `git.signingKey`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub git_credentials: BTreeSet<String>,
}

/// Image repositories that a source may watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AllowedRepository {
    /// One repository, or all below a prefix that ends in `/*`, such as `ghcr.io/acme/*`. A chart is `URL/CHART`,
    /// such as `https://charts.example.com/web` or `oci://ghcr.io/acme/charts/*`.
    pub name: String,
    /// The credentials that a policy may use for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// Whether a policy may connect without TLS.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub plain_http: bool,
}

impl ImagePolicySpec {
    /// The image's repository as it is written, or `URL/CHART`.
    #[must_use]
    pub fn full_name(&self) -> String {
        self.chart_name().unwrap_or_else(|| self.repository.clone())
    }

    /// `URL/CHART`, if the policy watches a chart.
    #[must_use]
    pub fn chart_name(&self) -> Option<String> {
        self.chart.as_ref().map(|name| chart::full_name(&self.repository, name))
    }

    pub fn location(&self) -> Result<Location, String> {
        match self.chart_name() {
            Some(name) => chart::locate(&name),
            None => {
                Ok(Location { repository: self.repository.parse()?, has_index: false, is_plain_http: self.plain_http })
            }
        }
    }

    #[must_use]
    pub fn selection(&self) -> TagSelection {
        let Self { semver, order, reverse, tag, pattern, extract, .. } = self.clone();
        TagSelection { semver, order, reverse, tag, pattern, extract }
    }
}
