//! Notes the commits that came with a new head, and the bundles that each one touches.
//!
//! **Invariant:** a failure here only leaves a marked gap. It never keeps the head from being deployed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_desired::desired::{CommitInputs, VariantMeta};
use proto_model::annotations::KEEP_WORDS;
use tokio::task::spawn_blocking;

use super::Preparer;
use crate::limits;
use crate::storage::commit_notes::{CommitNote, Push};

/// By commit id.
type KnownInputs = BTreeMap<String, CommitInputs>;

impl Preparer {
    /// `rendered` has the objects of each bundle at `head`.
    pub(super) async fn describe_push(
        &mut self,
        head: &str,
        inputs: CommitInputs,
        rendered: Arc<[(String, Arc<VariantMeta>)]>,
    ) -> Push {
        let state = self.service.log.state();
        let accepted = state.fleet().sources().get(&self.spec.name).and_then(|source| source.head.as_ref());
        let base = accepted.map(|accepted| accepted.commit.clone());
        let pushed = hub_git::pushed(&self.mirror, base.as_deref(), head, limits::PUSH_COMMITS_MAX).await;
        let pushed = pushed.unwrap_or_default();
        let keeping = hub_git::with_short_lived_words(&self.mirror, &pushed.commits, head, &KEEP_WORDS).await;
        // A held bundle has no release with the markers that it got while it was held.
        let stored = accepted.and_then(|accepted| self.service.bodies.defects(&accepted.defects));
        let held: BTreeSet<String> = stored.iter().flat_map(|stored| stored.held_bundles()).cloned().collect();
        let searched = if held.is_empty() { &[][..] } else { &pushed.commits[..] };
        let unmarking = hub_git::with_removed_words(&self.mirror, searched, &KEEP_WORDS).await;
        let current = (head.to_owned(), inputs);
        let mut known: KnownInputs = self.inputs.replace(current.clone()).into_iter().chain([current]).collect();
        let deadline = Instant::now() + Duration::from_secs(limits::PUSH_COMPARE_SECS_MAX);
        let mut notes = Vec::new();
        for commit in pushed.commits {
            let parents = self.inputs_of(&commit.parents, &mut known, deadline).await;
            let (own, state, rendered) = (known.remove(&commit.id), state.clone(), Arc::clone(&rendered));
            // As in `git log PATH`, a merge counts only where it differs from all its parents.
            let compare = move || -> Option<BTreeSet<String>> {
                let own = own?;
                let each = parents?.into_iter().map(|parent| own.touched(&parent, state.fleet(), &rendered));
                each.reduce(|all, next| &all & &next)
            };
            let bundles = spawn_blocking(compare).await.ok().flatten();
            let is_among =
                |ids: &Result<BTreeSet<String>, _>| ids.as_ref().ok().is_none_or(|ids| ids.contains(&commit.id));
            let touches_held = bundles.as_ref().is_none_or(|bundles| !bundles.is_disjoint(&held));
            let may_keep_objects = commit.id != head && is_among(&keeping) || touches_held && is_among(&unmarking);
            notes.push(CommitNote {
                is_intermediate: commit.id != head,
                may_keep_objects,
                is_contiguous: bundles.is_some(),
                bundles: bundles.unwrap_or_default(),
                ..CommitNote::new(&commit.id, commit.info)
            });
        }
        let removed = match &base {
            Some(accepted) => self.removed_commits(accepted, head).await,
            None => Vec::new(),
        };
        Push { notes, base: base.filter(|_| pushed.is_complete), removed }
    }

    /// The commits up to `accepted` that `head` lacks.
    async fn removed_commits(&self, accepted: &str, head: &str) -> Vec<String> {
        if !matches!(hub_git::is_descendant(&self.mirror, accepted, head).await, Ok(false)) {
            return Vec::new();
        }
        let earlier = hub_git::commits_between(&self.mirror, head, accepted, limits::SKIPPED_COMMITS_KEPT).await;
        earlier.unwrap_or_default().into_iter().chain([accepted.to_owned()]).collect()
    }

    /// `None` if one of the commits cannot be read in time.
    async fn inputs_of(
        &mut self,
        commits: &[String],
        known: &mut KnownInputs,
        deadline: Instant,
    ) -> Option<Vec<CommitInputs>> {
        for commit in commits {
            if known.contains_key(commit) || Instant::now() >= deadline {
                continue;
            }
            let (compiled, recipes) = self.compile(commit).await.ok()?;
            let inputs = CommitInputs::new(Arc::clone(&compiled.catalog), Arc::new(recipes), compiled.snapshot());
            known.insert(commit.clone(), inputs);
            self.compiled = Some(compiled);
        }
        commits.iter().map(|commit| known.get(commit).cloned()).collect()
    }
}
