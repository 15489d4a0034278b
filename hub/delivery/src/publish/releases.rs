//! Rule 1: a head that changes what any cluster would get makes the next release.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::source::catalog::spec::Watch;
use hub_desired::source::kind_scope::{Scope, scope};
use hub_releases::facts::{AppId, Clusters, Commit, ContentId, Release, Rendering, Union, places};
use hub_releases::rules::commits;
use proto_model::Digest;

use super::head::Head;
use crate::content::{Renderer, at_places};
use crate::facts::{BundleId, Delivery, Notes, Pairs, unrendered};
use crate::library::Library;

impl Delivery {
    /// `is_due` asks for one even if nothing has changed. Returns whether there is a new release.
    pub(super) fn release(
        &mut self,
        library: Library<'_>,
        id: AppId,
        head: Head<'_>,
        (commit, is_due): (Commit, bool),
    ) -> bool {
        let mut app = self.app(id).clone();
        let newest = app.releases.last().cloned();
        let is_due = is_due || app.live().last().is_none_or(|newest| self.has_forbidden_policy(id, newest, head));
        let goals = self.next_goals(id, newest.as_deref(), head.labels.all());
        let scope = goals.iter().map(|(_, _, changed)| changed).union();
        if !is_due
            && goals.iter().all(|(member, _, changed)| self.awaits_backfill(*member, head, newest.as_deref(), changed))
        {
            return false;
        }
        let known =
            newest.as_ref().map(|newest| newest.content).filter(|content| app.unknown(*content).is_disjoint(&scope));
        let mut rendering = self.next_rendering(library, &goals, &scope, known);
        if !rendering.unknown.is_empty() && !rendering.unchanged.is_empty() {
            rendering = self.next_rendering(library, &goals, &scope, None);
        }
        let added = commits::release(&mut app, commit, &scope, &rendering);
        // Only the names of bundles can differ without a field, and those need no rollout.
        let same = newest
            .map(|newest| newest.content)
            .filter(|newest| !is_due && app.differing(*newest, added, &scope).is_empty());
        for (member, goal, _) in goals {
            self.bundle_mut(member).edit_goal(same.unwrap_or(added), |own| *own = goal);
        }
        if same.is_none() {
            let members = self.members(id).map(|(member, bundle)| (member, Arc::clone(&bundle.spec))).collect();
            let notes = Notes {
                commit: head.commit.into(),
                members,
                waves: self.records[&id].waves.clone(),
                ..Notes::default()
            };
            self.records[&id].releases.insert(app.releases.next_number() - 1, Arc::new(notes));
            self.rules.applications[id] = app;
        }
        same.is_none()
    }

    /// Whether the newest release has yet to be rendered for all these places. The head may well give them the same, so only
    /// a publish after their backfill can tell. But an edit that arrives together with new places is likely to be about them.
    fn awaits_backfill(&self, id: BundleId, head: Head<'_>, newest: Option<&Release>, among: &Clusters) -> bool {
        if head.goals.bundles.get(&self.bundles[&id].spec.name).is_some_and(|desired| desired.inputs.is_edited) {
            return among.is_empty();
        }
        let goal = newest.and_then(|newest| self.bundles[&id].goals.get(&newest.content));
        among.iter().all(|place| goal.and_then(|goal| goal.get(place)) == Some(unrendered()))
    }

    /// It leaves out the variables that are the same in the content `like`.
    fn next_rendering(
        &self,
        library: Library<'_>,
        goals: &[(BundleId, Pairs, Clusters)],
        scope: &Clusters,
        like: Option<ContentId>,
    ) -> Rendering {
        let none = Pairs::default();
        let changed = goals.iter().map(|(member, goal, _)| (&self.bundles[member], goal)).filter(|(bundle, goal)| {
            like.is_none_or(|like| !goal.has_same_tables(bundle.goals.get(&like).unwrap_or(&none), scope))
        });
        let changed = BTreeSet::from_iter(changed.map(|(bundle, _)| bundle.spec.line));
        let mut renderer = Renderer::new(self, library);
        for (member, goal, _) in goals {
            let line = self.bundles[member].spec.line;
            if changed.contains(&line) {
                renderer.add(line, goal, scope);
            } else {
                renderer.add_variants(line, goal, scope);
                renderer.keep_variables(line);
            }
        }
        renderer.finish()
    }

    /// Each bundle's part of the head, and the places in which that differs from the newest release. A cluster that Git no
    /// longer declares keeps its part.
    fn next_goals(&self, id: AppId, newest: Option<&Release>, declared: &Clusters) -> Vec<(BundleId, Pairs, Clusters)> {
        let none = Pairs::default();
        let goals = self.members(id).map(|(member, bundle)| {
            let own = self.app(id).deployments.stage.get(&bundle.spec.stage());
            let before = newest.and_then(|newest| bundle.goals.get(&newest.content)).unwrap_or(&none);
            let mut goal = at_places(&bundle.wanted, own);
            goal.copy(before, &(own - places::within(own, declared)));
            let changed = goal.differences(before);
            (member, goal, changed)
        });
        goals.collect()
    }

    /// Whether the release is stuck on a policy that `may.rollouts` no longer offers, and the head has another.
    fn has_forbidden_policy(&self, id: AppId, release: &Release, head: Head<'_>) -> bool {
        let Some(permitted) = head.permitted_policies else { return false };
        let mut unfinished = self
            .members(id)
            .filter(|(_, bundle)| bundle.spec.is_declared && !release.has_finished(bundle.spec.stage()));
        unfinished.any(|(member, bundle)| {
            let then = &self.spec_in(id, release.version(), member).policy;
            !then.has_same_approvals(&bundle.spec.policy)
                && permitted.iter().all(|policy| !then.has_same_approvals(policy))
        })
    }

    /// Rule 8: whether it has `watch: all`, or has changed what all bundles use since the last release that has finished.
    pub(super) fn watches_all(&self, library: Library<'_>, id: AppId) -> bool {
        let app = self.app(id);
        self.members(id).any(|(_, bundle)| {
            let finished = app
                .last_finished(bundle.spec.stage())
                .and_then(|number| bundle.goals.get(&app.releases[number].content));
            let parts = bundle.wanted.crossed(finished.unwrap_or(&Pairs::default()), &bundle.wanted.clusters());
            bundle.spec.policy.watch == Some(Watch::All)
                || parts.into_iter().any(|(now, then, _)| {
                    Some(now) != then && common_objects(library, Some(now)) != common_objects(library, then)
                })
        })
    }
}

/// The cluster-scoped objects and those of `kube-system`. A Namespace concerns only the bundles in it.
fn common_objects(library: Library<'_>, variant: Option<Digest>) -> Vec<Digest> {
    let Some(loaded) = variant.and_then(|variant| library.variant(&variant)) else { return Vec::new() };
    let common = loaded.meta.objects.iter().filter(|object| {
        let kind = &object.identity.kind;
        object.identity.namespace == "kube-system" || scope(kind) == Some(Scope::Cluster) && !kind.is("", "Namespace")
    });
    common.map(|object| object.digest).collect()
}
