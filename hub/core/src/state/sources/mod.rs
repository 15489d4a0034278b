//! The Git sources, and what the hub has derived from their commits before it changes a bundle.
//!
//! | event | head | rewind |
//! |---|---|---|
//! | commit B is published | B | |
//! | a force-push moves the branch to A | B | A, awaiting approval |
//! | an operator approves A | B | A, approved |
//! | commit A is published | A | |

mod render_cache;

use std::sync::Arc;

use hub_delivery::Delivery;
use hub_desired::goal::UnrenderedGap;
use imbl::{OrdMap, Vector};
use proto_model::live_fields::FieldDefinitions;
use proto_model::{Digest, name};
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::audit::AuditLog;
use crate::state::command::Publish;
use crate::state::header::Header;
use crate::state::stored_form::StoredFleet;
use crate::state::{Refused, results, stored_text};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    pub url: String,
    /// A branch, tag or commit.
    pub reference: String,
    /// Folder within the repository; empty for its root.
    pub path: String,
    /// Whether commits must be signed.
    #[serde(default)]
    pub verified: bool,
    /// The accepted head.
    pub head: Option<Head>,
    /// Recently accepted commits, oldest first.
    pub heads: Vector<String>,
    /// Recent commits that were never the head, oldest first, each with the fetched commit that includes it.
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub skipped: Vector<(String, String)>,
    pub rewind: Option<Rewind>,
    /// The epoch of the last publish.
    #[serde(default)]
    pub published_in: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Head {
    pub commit: String,
    /// Digest of the catalog body.
    pub catalog: Digest,
    /// Digest of the defects body.
    pub defects: Digest,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<UnrenderedGap>,
    /// When it was accepted.
    pub at_unix_millis: u64,
}

/// A commit that does not descend from the accepted head, and therefore needs approval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rewind {
    pub commit: String,
    pub since_unix_millis: u64,
    pub approved: bool,
}

/// The sources, and what their commits have rendered to.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Sources {
    by_name: OrdMap<String, Source>,
    /// The render cache: variant digests by input digest.
    renderings: OrdMap<Digest, Digest>,
    /// The definitions of live fields, by bundle. Their values are never stored.
    live_fields: OrdMap<String, FieldDefinitions>,
}

pub(super) struct SourceHandler<'a> {
    pub(super) sources: &'a mut Sources,
    pub(super) audit: &'a mut AuditLog,
    pub(super) header: &'a Header,
    pub(super) delivery: &'a Delivery,
}

impl Sources {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self {
            by_name: stored.sources.clone(),
            renderings: stored.renderings.clone(),
            live_fields: stored.live_fields.clone(),
        }
    }

    pub(super) fn by_name(&self) -> &OrdMap<String, Source> {
        &self.by_name
    }

    pub(super) fn renderings(&self) -> &OrdMap<Digest, Digest> {
        &self.renderings
    }

    pub(super) fn live_fields(&self) -> &OrdMap<String, FieldDefinitions> {
        &self.live_fields
    }
}

impl SourceHandler<'_> {
    /// The same head is published again when a cluster joins. That changes nothing here, and keeps a pending rewind.
    pub(super) fn accept_publish(&mut self, publish: &Publish) -> Result<(), Refused> {
        let Publish { source: name, commit, catalog, defects, gap, push: _ } = publish;
        let known = self.sources.by_name.get(name).ok_or_else(|| Refused::unknown("source", name))?;
        let current = known.head.as_ref().filter(|head| head.commit == *commit);
        let is_same = current.is_some_and(|head| (&head.catalog, &head.defects, &head.gap) == (catalog, defects, gap));
        if is_same && known.published_in == self.header.epoch() {
            return Ok(());
        }
        let mut source = known.clone();
        if current.is_none() {
            source.heads.push_back(commit.clone());
            while source.heads.len() > limits::HEADS_KEPT {
                source.heads.pop_front();
            }
            source.rewind = None;
        }
        source.published_in = self.header.epoch();
        source.head = Some(Head {
            commit: commit.clone(),
            catalog: *catalog,
            defects: *defects,
            gap: gap.clone(),
            at_unix_millis: self.header.at_unix_millis(),
        });
        self.sources.by_name.insert(name.clone(), source);
        Ok(())
    }

    pub(super) fn set_verified(&mut self, source: &str, verified: bool) {
        if let Some(known) = self.sources.by_name.get_mut(source) {
            known.verified = verified;
        }
    }

    pub(super) fn approve_rewind(&mut self, source: &str, commit: &str) -> Result<String, Refused> {
        let known = self.sources.by_name.get_mut(source).ok_or_else(|| Refused::unknown("source", source))?;
        match &mut known.rewind {
            Some(rewind) if rewind.commit == commit => {
                rewind.approved = true;
                Ok(results::rewind_approved(source, commit))
            }
            Some(rewind) => Err(Refused::Invalid(format!(
                "the rewind of source {source} that awaits approval is to commit {}, not {commit}; \
                             review that commit and approve it instead",
                rewind.commit
            ))),
            None => Err(Refused::Invalid(format!("source {source} has no rewind that awaits approval"))),
        }
    }

    pub(super) fn set_live_fields(&mut self, bundle: &str, fields: &FieldDefinitions) {
        if fields.is_empty() {
            self.sources.live_fields.remove(bundle);
        } else {
            self.sources.live_fields.insert(bundle.to_owned(), Arc::clone(fields));
        }
    }

    pub(super) fn set_source(&mut self, source: &str, url: &str, reference: &str, path: &str) -> Result<(), Refused> {
        name::check_source(source).map_err(|error| Refused::Invalid(error.to_string()))?;
        let known = self.sources.by_name.get(source);
        let same = known.is_some_and(|one| one.url == url && one.reference == reference && one.path == path);
        let max = limits::SOURCES_MAX;
        if known.is_none() && self.sources.by_name.len() > max {
            return Err(Refused::Invalid(format!("a hub can follow at most {max} additional sources")));
        }
        if !same {
            if let Some(head) = known.and_then(|one| one.head.as_ref()) {
                let head = &head.commit;
                self.audit.append(self.header, stored_text::HUB, stored_text::source_moved(source, head), "");
            }
            let fresh = Source { url: url.into(), reference: reference.into(), path: path.into(), ..Source::default() };
            self.sources.by_name.insert(source.into(), fresh);
        }
        Ok(())
    }

    /// Refused while the source has bundles, because nothing could update or remove them afterwards.
    pub(super) fn forget_source(&mut self, source: &str) -> Result<(), Refused> {
        let mut specs = self.delivery.bundles.values().map(|bundle| &bundle.spec);
        if let Some(remaining) = specs.find(|spec| spec.source() == source).map(|spec| &spec.name) {
            return Err(Refused::Invalid(format!("source {source} still has bundle {remaining}")));
        }
        self.sources.by_name.remove(source).map(drop).ok_or_else(|| Refused::unknown("source", source))
    }

    pub(super) fn record_skipped(&mut self, source: &str, head: &str, commits: &[String]) -> Result<(), Refused> {
        let known = self.sources.by_name.get_mut(source).ok_or_else(|| Refused::unknown("source", source))?;
        known.skipped.retain(|(commit, _)| !commits.contains(commit));
        known.skipped.extend(commits.iter().map(|commit| (commit.clone(), head.to_owned())));
        while known.skipped.len() > limits::SKIPPED_COMMITS_KEPT {
            known.skipped.pop_front();
        }
        Ok(())
    }

    pub(super) fn hold_rewind(&mut self, source: &str, commit: &str) -> Result<(), Refused> {
        let at = self.header.at_unix_millis();
        let known = self.sources.by_name.get_mut(source).ok_or_else(|| Refused::unknown("source", source))?;
        if known.head.as_ref().is_some_and(|head| head.commit == commit) {
            // The ref is back at the accepted head. A later rewind to the same commit needs a new approval.
            known.rewind = None;
        } else if known.rewind.as_ref().is_none_or(|rewind| rewind.commit != commit) {
            known.rewind = Some(Rewind { commit: commit.into(), since_unix_millis: at, approved: false });
        }
        Ok(())
    }
}
