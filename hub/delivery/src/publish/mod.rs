//! Takes a source's new head: its bundles get their goals and applications, and each changed application a release.

mod desired;
mod head;
mod labels;
mod names;
mod pipelines;
mod policy;
mod releases;
mod rerendering;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use desired::{Desired, Inputs, NewBodies, Origin, SourceGoals, by_digest};
pub use head::{Defect, Head};
use hub_desired::source::selector::Index;
use hub_releases::facts::{AppId, Branch, Commit, Release, places};
use hub_releases::rules::commits;
use labels::Labels;
use names::{Naming, share_objects};

use crate::facts::Delivery;
use crate::library::Library;

/// So that a command can name a commit that changed nothing in its application.
const HEADS_KEPT: usize = 50;

impl Delivery {
    /// Call it again with the same commit when clusters or renderings change. A bundle with a defect may not have been
    /// stored, so its goals must be in the next call too.
    pub fn publish(&mut self, library: Library<'_>, head: Head<'_>) -> Vec<Defect> {
        let before = self.clone();
        let commit = self.accept(head);
        self.end_rerenderings();
        let (mut defects, unannounced) = Naming { head, commit, library }.update(self);
        let grouped = self.group(head.source);
        defects.extend(grouped.defects);
        let held = self.held(library, head, &mut defects);
        let removed = before.removed(head);
        let mut changed = Vec::new();
        for app in self.rules.applications.ids() {
            if self.members(app).all(|(_, bundle)| bundle.spec.source() != head.source) {
                self.follow_other_source(library, app, head);
                continue;
            }
            let has_defect = self.records[&app].members.iter().any(|member| unannounced.contains(member));
            commits::set_defect(&mut self.rules.applications[app], has_defect);
            let is_fresh = grouped.fresh.contains(&app);
            let is_held = has_defect || held.contains(&app);
            let mut has_changed = (is_fresh || !is_held) && self.place(library, app);
            if is_fresh && self.members(app).any(|(_, bundle)| !bundle.entries.is_empty()) {
                let clusters = places::clusters_of(&self.app(app).deployments.stage.all());
                self.adopt(library, app, &clusters, &before.unfinished(&self.records[&app].members));
            }
            if is_fresh {
                self.hold_if_restored(&before, head.source, app);
            }
            self.declare(library, app, head.labels);
            self.analyse(library, app);
            let is_removed =
                |release: &Release| removed.contains(&release.commit) || release.marks.branch == Branch::Removed;
            let is_due = self.app(app).releases.last().is_some_and(|newest| is_removed(newest));
            has_changed |= !is_held && self.release(library, app, head, (commit, is_due));
            if has_changed || !removed.is_empty() {
                changed.push(app);
            }
            self.recount_approvals(app);
        }
        self.settle(head.labels, removed, &changed);
        defects
    }

    /// Returns the commit's number, which stays the same while it is the head.
    fn accept(&mut self, head: Head<'_>) -> Commit {
        let mut source = self.sources.get(head.source).map(|source| (**source).clone()).unwrap_or_default();
        if source.heads.last().is_none_or(|(_, commit)| commit != head.commit) {
            self.counters.commit += 1;
            source.heads.retain(|(_, commit)| !head.goals.removed_commits.contains(commit));
            source.heads.push((self.counters.commit, head.commit.to_owned()));
            source.heads.drain(..source.heads.len().saturating_sub(HEADS_KEPT));
        }
        source.gap = head.gap.cloned();
        let number = source.heads.last().map_or(0, |(number, _)| *number);
        self.sources.insert(head.source.to_owned(), Arc::new(source));
        number
    }

    fn removed(&self, head: Head<'_>) -> BTreeSet<Commit> {
        let apps = self
            .rules
            .applications
            .iter()
            .filter(|app| self.members(app.id).any(|(_, bundle)| bundle.spec.source() == head.source));
        let releases = apps.flat_map(|app| {
            app.releases.iter().map(|release| (release, &self.records[&app.id].releases[&release.number]))
        });
        releases
            .filter(|(_, notes)| head.goals.removed_commits.contains(&notes.commit))
            .map(|(release, _)| release.commit)
            .collect()
    }

    /// The applications that get no release, because a part of this commit is unknown. One half of a commit must not ship
    /// alone, so that includes those with such a member or dependency, and those that take an object from it.
    fn held(&self, library: Library<'_>, head: Head<'_>, defects: &mut Vec<Defect>) -> BTreeSet<AppId> {
        let unknown = head.goals.held.keys().map(String::as_str).chain(defects.iter().map(Defect::bundle));
        let unknown = BTreeSet::from_iter(unknown.map(str::to_owned));
        let own = Vec::from_iter(
            self.bundles
                .values()
                .map(|bundle| &bundle.spec)
                .filter(|spec| spec.source() == head.source && spec.is_declared),
        );
        // A defect under a former name is another bundle's, and only a release of the renamed one frees that name.
        let current = |name: &String| self.named(name).filter(|bundle| bundle.spec.name == *name);
        let mut causes = BTreeMap::new();
        for name in &unknown {
            let declared = head.goals.bundles.get(name).map(|desired| &desired.application);
            let application = declared.or_else(|| head.goals.held.get(name)).and_then(Option::as_ref);
            let fellows = own.iter().filter(|spec| application.is_some() && spec.application.as_ref() == application);
            let homes = fellows.copied().chain(current(name).map(|bundle| &bundle.spec)).filter_map(|spec| spec.home);
            causes.extend(homes.map(|home| (home.app, name)));
        }
        for (name, former) in unknown.iter().filter_map(|name| Some((name, current(name)?))) {
            let others =
                own.iter().filter(|spec| !unknown.contains(&spec.name)).filter_map(|spec| self.named(&spec.name));
            let owners = others.filter(|other| share_objects(library, &former.wanted, &other.wanted));
            causes.extend(owners.filter_map(|owner| Some((owner.spec.home?.app, name))));
        }
        while let Some((app, cause)) = own.iter().find_map(|spec| {
            let app = spec.home.map(|home| home.app).filter(|app| !causes.contains_key(app))?;
            let cause = spec.depends_on.iter().find_map(|dependency| {
                let other = self.named(&dependency.bundle).and_then(|bundle| bundle.spec.home);
                unknown.get(&dependency.bundle).or_else(|| causes.get(&other?.app).copied())
            });
            Some((app, cause?))
        }) {
            causes.insert(app, cause);
        }
        for spec in own.iter().filter(|spec| !unknown.contains(&spec.name)) {
            let cause = spec.home.and_then(|home| causes.get(&home.app));
            defects.extend(cause.map(|other| Defect::Awaits { bundle: spec.name.clone(), other: (*other).clone() }));
        }
        causes.into_keys().collect()
    }

    /// A dependency in the published source can have a new application.
    fn follow_other_source(&mut self, library: Library<'_>, app: AppId, head: Head<'_>) {
        let mut dependencies = self.members(app).flat_map(|(_, bundle)| &bundle.spec.depends_on);
        let is_concerned = dependencies.any(|dependency| dependency.bundle.split('/').next() == Some(head.source));
        drop(dependencies);
        if is_concerned {
            self.declare(library, app, head.labels);
        }
    }

    /// Gives the rules the application's declaration, from the bundles that it has now.
    pub fn declare(&mut self, library: Library<'_>, app: AppId, labels: &Index) {
        let (declaration, waves) = self.declaration(app, labels, self.watches_all(library, app));
        commits::declare(&mut self.rules, app, Arc::new(declaration));
        self.records[&app].waves = waves;
    }

    /// Resolves the selectors of all releases, and lets the `changed` applications forget what they no longer need.
    pub fn settle(&mut self, labels: &Index, removed: BTreeSet<Commit>, changed: &[AppId]) {
        let mut rules = self.rules.clone();
        commits::settle(&mut rules, &Labels::new(self, labels, removed), changed);
        self.rules = rules;
        changed.iter().for_each(|app| self.drop_forgotten(*app));
        self.drop_departed();
    }
}
