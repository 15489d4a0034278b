//! Checks the markers of a work tree, for `drover lint`.

use std::collections::BTreeSet;

use proto_model::printable;

use super::Problem;
use super::charts::{self, Charts};
use super::markers::{Part, is_candidate, problems};
use crate::source::catalog::Catalog;
use crate::source::tree::{Mode, Snapshot};

const WITHOUT_PIN: &str = "the policy watches an image, so it would change this chart's version without its pin: set \
                           `chart` in the policy, and the chart's URL as its `repository`";

const LOSES_DIGEST: &str = "as in Flux, the next tag is written here without a digest; to keep pinning it, remove the \
                            namespace from the marker";

/// The policies that have a usable marker, and all problems. Reads the files that have content.
#[must_use]
pub fn check(snapshot: &Snapshot, catalog: &Catalog) -> (BTreeSet<String>, Vec<Problem>) {
    let declared = &catalog.image_policies;
    let policies: BTreeSet<String> = declared.keys().cloned().collect();
    let charts: Charts =
        declared.iter().filter_map(|(name, item)| Some((name.clone(), item.spec.chart_name()?))).collect();
    let (mut marked, mut found) = (BTreeSet::new(), Vec::new());
    for (path, file) in snapshot.files.iter().filter(|(path, _)| is_candidate(path)) {
        let Some(bytes) = file.bytes.as_ref().filter(|_| file.mode != Mode::Symlink) else { continue };
        let mut scan = charts::scan(bytes, &policies, &charts);
        marked.extend(scan.marks.iter().filter_map(|mark| mark.policy.resolve(&policies)).map(str::to_owned));
        for policy in policies.iter().map(|name| Some(name.as_str())).chain([None]) {
            found.extend(problems(path, &scan, &policies, policy));
        }
        scan.marks.retain(|mark| mark.origins.is_empty() && mark.policy.resolve(&policies).is_some());
        for mark in &scan.marks {
            if mark.is_flux() && mark.part == Part::TagAndDigest && mark.digest.is_some() {
                found.push(Problem { path: printable::line(path), line: mark.line, message: LOSES_DIGEST.into() });
            }
        }
        if !scan.marks.is_empty() {
            let all = scan.marks.iter().zip(charts::origins_of(bytes, &scan.marks).unwrap_or_default());
            let lines = all.filter(|(_, origins)| !origins.is_empty()).map(|(mark, _)| mark.line);
            found.extend(lines.map(|line| Problem { path: printable::line(path), line, message: WITHOUT_PIN.into() }));
        }
    }
    found.sort_by(|one, other| (&one.path, one.line).cmp(&(&other.path, other.line)));
    (marked, found)
}
