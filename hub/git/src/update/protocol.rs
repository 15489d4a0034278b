//! The messages between the hub and the child that updates images.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use hub_desired::image_updates::charts::Charts;
use hub_desired::image_updates::message::Images;
use hub_desired::image_updates::{Image, PolicyReport, Problem};
use hub_desired::source::image::TagSelection;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(super) path: String,
    /// All policies of the source.
    pub(super) policies: BTreeSet<String>,
    #[serde(default)]
    pub(super) charts: Charts,
    /// The policies to update.
    pub(super) wanted: BTreeMap<String, Wanted>,
    pub(super) branch: Option<String>,
    pub(super) author_name: Option<String>,
    pub(super) author_email: Option<String>,
    pub(super) signing_key: Option<PathBuf>,
    pub(super) may_push: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Wanted {
    pub(super) image: Option<Image>,
    pub(super) selection: Option<TagSelection>,
    /// The images of closed pull requests, with their URLs.
    pub(super) declined: Vec<(Image, String)>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Response {
    pub(super) step: Step,
    /// The name of the tracked branch. `None` for a tag or a commit.
    pub(super) tracked: Option<String>,
    pub(super) policies: BTreeMap<String, PolicyReport>,
    /// The policies that have lines to change. Their outcomes are valid only after a push.
    pub(super) pending: BTreeSet<String>,
    pub(super) problems: Vec<Problem>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Step {
    Done,
    /// The other branch has these images.
    Proposed(Images),
    /// The child needs permission to push.
    Pending,
    /// Another push came first.
    Raced(String),
    /// Another attempt would fail in the same way.
    Refused(String),
}
