//! One round of decisions: verdicts from the reports, moves by the rules, and entries for the moves.

mod obstacles;

use hub_releases::facts::{Application, Clusters, Count, Secs, Site, Union, places};
use hub_releases::{Hub, Moment};
pub(crate) use obstacles::Answers;

use crate::circumstances::Circumstances;
use crate::content::Backfill;
use crate::facts::Delivery;
use crate::library::Library;
use crate::moves::Scene;

/// If a plan has changed any fact, more can follow from that, so plan again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// When a soak, a grace period or a deadline ends. Until then, only new input can change anything.
    pub wake_at: Option<Secs>,
    /// The renderings that clusters wait for. Each plan repeats a request until it is [answered](Delivery::backfill).
    pub backfills: Vec<Backfill>,
}

impl Delivery {
    pub fn plan(&mut self, library: Library<'_>, now: &Circumstances) -> Plan {
        self.serve_observers(library, now);
        let deadline = self.prepare(library, now);
        let mut rules = self.rules.clone();
        let answers = Answers::new(Scene { delivery: self, now, library });
        let plan = hub_releases::plan(&mut rules, Moment { now: now.now_secs, obstacles: &answers });
        let backfills = answers.unrendered.take().into_iter().map(|((app, number, id), clusters)| {
            let notes = &self.records[&app].releases[&number];
            let bundle = notes.members.get(&id).unwrap_or(&self.bundles[&id].spec).name.clone();
            Backfill { bundle, commit: notes.commit.clone(), clusters, id, release: (app, number) }
        });
        let backfills = backfills.collect();
        if now.is_within_second {
            self.round_up_new_soaks(&mut rules, now.now_secs);
        }
        self.follow(rules);
        let before = self.clone();
        let changed = self.rules.applications.ids().into_iter().map(|app| self.assign(library, now, app)).union();
        self.fit(library, now, &changed);
        self.keep_unchanged(&before, &changed);
        self.expect_return(&now.leaving);
        self.drop_departed();
        Plan { wake_at: plan.wake_at.into_iter().chain(deadline).min(), backfills }
    }

    /// Brings the input of the rules up to date. Returns when the next deadline ends.
    pub(crate) fn prepare(&mut self, library: Library<'_>, now: &Circumstances) -> Option<Secs> {
        self.adopt_resynced(library);
        let stages = self.rules.applications.iter().flat_map(|app| app.deployments.stage.iter());
        let extra = Clusters::from_iter(stages.flat_map(|(_, own)| places::extra(own)));
        for (site, clusters) in [(Site::Managed, &now.managed), (Site::Online, &now.online)] {
            self.rules.sites.set(site, places::within(&extra, clusters) | clusters);
        }
        self.rules.awaits_resume = now.awaits_resume;
        self.expire_deletions(now);
        let deadlines = self.rules.applications.ids().into_iter().filter_map(|app| {
            self.analyse(library, app);
            self.restage(app, now);
            self.judge(app, now)
        });
        deadlines.min()
    }

    /// A soak that starts within a second counts from the next one, so that it is never too short.
    fn round_up_new_soaks(&self, next: &mut Hub, now: Secs) {
        for app in next.applications.iter_mut() {
            let (before, after) = (&self.app(app.id).deployments, &mut app.deployments);
            for (old, new) in [(&before.soak, &mut after.soak), (&before.measured, &mut after.measured)] {
                let started = new.get(&Count::Running(now)) - old.get(&Count::Running(now));
                new.assign(Count::Running(now + 1), &started);
            }
        }
    }

    /// Takes the next state of the rules. The places that run another version there need new entries.
    pub(crate) fn follow(&mut self, rules: Hub) {
        let before = std::mem::replace(&mut self.rules, rules);
        for app in before.applications.iter() {
            self.follow_app(app);
        }
    }

    fn follow_app(&mut self, before: &Application) {
        let id = before.id;
        let moved = before.deployments.runs.difference(&self.app(id).deployments.runs).all();
        if moved.is_empty() {
            return;
        }
        for member in self.records[&id].members.clone() {
            self.bundle_mut(member).unassigned.add((), &places::clusters_of(&moved));
        }
    }

    /// Git can declare a cluster again while it is being removed. It then gets the entries that the rules have for it.
    fn expect_return(&mut self, leaving: &Clusters) {
        for (id, bundle) in self.bundles.clone() {
            if !leaving.is_subset(bundle.unassigned.get(&())) {
                self.bundle_mut(id).unassigned.add((), leaving);
            }
        }
    }

    /// A deletion that was dated by a wrong clock counts from now.
    fn expire_deletions(&mut self, now: &Circumstances) {
        let window = now.guard_window;
        let is_counted = |hour: u64| (window.after + 1..=window.current).contains(&hour);
        for (id, before) in self.bundles.clone() {
            for (&(hour, count), clusters) in before.deleted.iter().filter(|((hour, _), _)| !is_counted(*hour)) {
                let deleted = &mut self.bundle_mut(id).deleted;
                deleted.remove(&(hour, count), clusters);
                if hour > window.current {
                    deleted.add((window.current, count), clusters);
                }
            }
            for (&hour, clusters) in before.emptied.iter().filter(|(hour, _)| !is_counted(**hour)) {
                let emptied = &mut self.bundle_mut(id).emptied;
                emptied.remove(&hour, clusters);
                if hour > window.current {
                    emptied.add(window.current, clusters);
                }
            }
        }
    }
}
