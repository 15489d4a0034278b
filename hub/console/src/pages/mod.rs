//! One module per page. Each `fill` reads from the API and adds the page's regions.

pub(crate) mod audit;
pub(crate) mod bundle;
mod bundle_header;
pub(crate) mod bundles;
pub(crate) mod cluster;
mod cluster_history;
mod cluster_objects;
pub(crate) mod clusters;
pub(crate) mod fleet;
mod freezes;
pub(crate) mod hub;
pub(crate) mod images;
mod live_fields;
pub(crate) mod logs;
pub(crate) mod object;
mod object_tree;
mod pipeline;
pub(crate) mod rollout;
pub(crate) mod rollouts;
pub(crate) mod search;
pub(crate) mod sources;
pub(crate) mod stages;
pub(crate) mod versions;

use proto_wire::status::{Filter, GetClusterMapRequest, LabelKey};

use crate::client::{Client, Result, names};
use crate::location::Location;
use crate::view;
use crate::view::state::Mark;

/// The value of the parameter `by` that turns grouping off. It is not a valid label key.
const UNGROUPED: &str = "-";
/// The label that groups clusters by default, if they have it.
const USUAL_LABEL: &str = "region";

/// The filter in the parameters `selector` and `bundle`.
fn filter(at: &Location) -> Filter {
    Filter { selector: at.get("selector").into(), bundles: names(at.get("bundle")), ..Filter::default() }
}

/// Sets the parameter `only`.
fn mark_field(at: &Location) -> maud::Markup {
    let marks = Mark::ALL.into_iter().map(|mark| (mark.value(), mark.badge().name));
    let options: Vec<_> = [("", "All")].into_iter().chain(marks).collect();
    view::select_field("only", "Show", at.get("only"), &options)
}

fn no_clusters(is_filtered: bool) -> maud::Markup {
    if is_filtered {
        return view::empty("No cluster matches", "Change or clear the filters.");
    }
    view::empty("No clusters yet", "Run `drover cluster join-token`, and start a spoke in your cluster with the token.")
}

/// The clusters of a filter, grouped by the label in the parameter `by`, or else by a label that suits the fleet.
struct Grouping {
    /// Empty if the clusters are not grouped.
    key: String,
    map: proto_wire::status::GetClusterMapResponse,
}

impl Grouping {
    async fn load(client: &Client, at: &Location, filter: &Filter) -> Result<Self> {
        let load = async |key: &str| {
            let request = GetClusterMapRequest { filter: Some(filter.clone()), by_label: key.into() };
            Ok(Self { key: key.into(), map: client.get_cluster_map(request).await? })
        };
        match at.get("by") {
            UNGROUPED => load("").await,
            "" => {
                let usual: Self = load(USUAL_LABEL).await?;
                let best = default_label(&usual.map.labels).to_owned();
                if best == USUAL_LABEL { Ok(usual) } else { load(&best).await }
            }
            key => load(key).await,
        }
    }

    fn field(&self) -> maud::Markup {
        let keys = self.map.labels.iter().map(|label| (&*label.key, &*label.key));
        let options: Vec<_> = [(UNGROUPED, "Nothing")].into_iter().chain(keys).chain(view::facts::NAMES).collect();
        view::select_field("by", "Group by", if self.key.is_empty() { UNGROUPED } else { &self.key }, &options)
    }
}

/// Prefers the label that the most clusters have, among those that give a useful number of groups.
fn default_label(labels: &[LabelKey]) -> &str {
    let is_useful = |label: &&LabelKey| (2..=crate::limits::CONSOLE_MAP_GROUPS_MAX).contains(&(label.values as usize));
    let best =
        labels.iter().filter(is_useful).max_by_key(|label| (label.key == USUAL_LABEL, label.clusters, label.values));
    best.map_or("", |label| &label.key)
}
