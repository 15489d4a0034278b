//! The soak's repository: five small bundles for every cluster, and a large one for the slow spokes.

use anyhow::Result;
use proto_model::{Digest, limits};
use tests_tools::fleet::Repo;

pub(super) const BUNDLES: usize = 5;
const OBJECTS: usize = 4;
/// The bundle of the clusters with the label `slow=true`.
pub(super) const LARGE_BUNDLE: &str = "main/large";
/// More than a stream's flow-control window and send buffer, so that the hub cannot finish sending to a stalled spoke.
const INCOMPRESSIBLE_BYTES: usize = limits::SYNC_WINDOW_BYTES as usize * 3 / 2;

/// A commit that changes one small ConfigMap and the large one.
#[derive(Clone)]
pub(super) struct Change {
    pub(super) commit: String,
    /// The small ConfigMap's name and new value.
    pub(super) name: String,
    pub(super) value: String,
}

pub(super) fn files() -> Vec<(String, String)> {
    let declaration = |name: &str, selector: &str| {
        let text = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\n\
             spec: {{namespace: shop, targets: [{{name: all, selector: {selector}}}]}}\n"
        );
        (format!("{name}/drover.yaml"), text)
    };
    let mut files = vec![declaration("large", "{matchLabels: {slow: \"true\"}}"), large(0)];
    for bundle in 0..BUNDLES {
        files.push(declaration(&format!("bundle-{bundle}"), "{}"));
        files.extend((0..OBJECTS).map(|object| small(bundle, object, "first")));
    }
    files
}

/// Makes commit number `round`, counted from 1.
pub(super) fn commit(repo: &Repo, round: usize) -> Result<Change> {
    let (bundle, value) = (round % BUNDLES, format!("round-{round}"));
    for (path, text) in [small(bundle, 0, &value), large(round)] {
        repo.write(&path, &text)?;
    }
    Ok(Change { commit: repo.commit(&value)?, name: format!("object-{bundle}-0"), value })
}

/// A ConfigMap of about a kilobyte.
fn small(bundle: usize, object: usize, value: &str) -> (String, String) {
    let mut text = format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: object-{bundle}-{object}}}\ndata:\n  value: \"{value}\"\n"
    );
    text.extend((0..20).map(|line| format!("  setting-{line}: \"a setting of object {object} in bundle {bundle}\"\n")));
    (format!("bundle-{bundle}/object-{object}.yaml"), text)
}

/// Alternates between two contents, so that it does not fill the hub's caches.
fn large(round: usize) -> (String, String) {
    let digest = |part: usize| Digest::of(format!("{} {part}", round % 2).as_bytes()).to_string();
    let value: String = (0..INCOMPRESSIBLE_BYTES / size_of::<Digest>()).map(digest).collect();
    ("large/object.yaml".to_owned(), tests_wire::hub::config_map("large", &value))
}
