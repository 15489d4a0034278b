//! Reads a folder of `tests/node/applications`.
//!
//! | Path | Content |
//! |---|---|
//! | `application.yaml` | an [`Application`] |
//! | `releases.yaml` | a list of [`Release`]s |
//! | `charts/BUNDLE/` | the Helm chart of each bundle; plain manifests go into its `templates` |
//! | `programs/` | the application's own code, which every image has in `/programs` |

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

pub(super) type ByBundle = BTreeMap<String, Json>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Application {
    #[serde(skip)]
    pub(super) name: String,
    #[serde(skip)]
    pub(super) dir: PathBuf,
    /// Fields of each Bundle's spec, such as `dependsOn`.
    pub(super) bundles: ByBundle,
    pub(super) runtime: Runtime,
    /// Charts name them `registry.example.com/NAME:TAG`. `busybox:1` is always there.
    pub(super) images: BTreeMap<String, Image>,
    pub(super) probe: Probe,
}

/// The programs that all images share: the arguments of [`tests_tools::layer::from_conda`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Runtime {
    pub(super) packages: Vec<String>,
    pub(super) paths: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Image {
    pub(super) entrypoint: Vec<String>,
    /// The environment variables of each tag. `VERSION` is always the tag.
    pub(super) tags: BTreeMap<String, BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Probe {
    /// A Service with HTTP on port 80, which no release replaces.
    pub(super) service: String,
    /// A method and a path, in which `{id}` is a new number each time. Status 200 accepts the request.
    pub(super) request: String,
    /// The response's body before the release.
    pub(super) answer: String,
    /// Arguments for kubectl, by name. Each command must print the id of every accepted request on a line of its own.
    pub(super) records: BTreeMap<String, Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Release {
    pub(super) name: String,
    pub(super) expect: Expectation,
    /// The Helm values that the commit under test changes.
    pub(super) change: ByBundle,
    /// The Helm values of the first installation.
    #[serde(default)]
    pub(super) before: ByBundle,
    /// Overrides [`Application::bundles`].
    #[serde(default)]
    pub(super) bundles: ByBundle,
    pub(super) then: Option<Intervention>,
    /// The response's body at the end, if it differs from [`Probe::answer`].
    pub(super) answer: Option<String>,
    /// Texts that must all be in one line of `drover rollout describe`, for a changed bundle.
    #[serde(default)]
    pub(super) message: Vec<String>,
    /// The [`Probe::records`] that the release stops on purpose.
    #[serde(default)]
    pub(super) skip_records: Vec<String>,
    /// How long the first installation runs before the commit.
    #[serde(default)]
    pub(super) age_secs: u64,
    pub(super) soak_secs: Option<u64>,
    /// See [`super::network_policy`].
    #[serde(default)]
    pub(super) enforce_network_policies: bool,
    /// Also runs in `make test-node-short`, which has only `node1`.
    #[serde(default)]
    pub(super) quick: bool,
}

/// See [`super::judge`].
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Expectation {
    Kept,
    Undone,
    Stopped,
    Held,
}

/// An operator's action during the rollout.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Intervention {
    pub(super) when: Moment,
    /// The Helm values of a second commit.
    #[serde(default)]
    pub(super) change: ByBundle,
    /// Runs in the application's namespace.
    #[serde(default)]
    pub(super) kubectl: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Moment {
    /// The release passes at the canary.
    Soaking,
    /// Drover shows a fault.
    Reported,
}

impl Application {
    pub(super) fn load(name: &str) -> Result<Self> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("applications").join(name);
        let application = read(&dir.join("application.yaml"))?;
        Ok(Self { name: name.to_owned(), dir, ..application })
    }

    pub(super) fn releases(&self) -> Result<Vec<Release>> {
        let releases: Vec<Release> = read(&self.dir.join("releases.yaml"))?;
        for Release { name, change, before, bundles, then, .. } in &releases {
            ensure!(!change.is_empty(), "the release {name} changes nothing");
            let maps = [change, before, bundles].into_iter().chain(then.iter().map(|then| &then.change));
            for bundle in maps.flat_map(BTreeMap::keys) {
                ensure!(self.bundles.contains_key(bundle), "the release {name} names the unknown bundle {bundle}");
            }
        }
        Ok(releases)
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_saphyr::from_str(&text).with_context(|| format!("cannot parse {}", path.display()))
}
