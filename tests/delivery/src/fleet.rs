//! Runs a hub and its sites in virtual time.
//!
//! The leader plans only after new input and at [`Plan::wake_at`](hub_delivery::Plan), so a missing wake-up stalls a
//! scenario. Each [`Fleet::settle`] ends with a new leader, which has only a snapshot.

mod git;
mod operator;

use hub_delivery::{Circumstances, Delivery, GuardWindow, Library};
use hub_desired::source::window::{Gate, gate};
use hub_releases::facts::{Cluster, Clusters};

use crate::log::Log;
use crate::repository::ROOT_SOURCE;
use crate::site::Site;

pub const MINUTE: u64 = 60;
pub const HOUR: u64 = 3_600;
/// 2027-01-15 at 08:00 UTC. Windows in scenarios must open and close on the hour.
const START_SECS: u64 = 1_800_000_000;
/// The longest time until a report reaches the hub.
const STEP_SECS: u64 = 5;
const PLANS_PER_INSTANT_MAX: usize = 100;

#[derive(Debug)]
struct Member {
    name: String,
    site: Site,
}

#[derive(Debug, Default)]
pub struct Fleet {
    git: git::Git,
    log: Log,
    /// In the order of joining. A cluster's number is its position.
    members: Vec<Member>,
    elapsed_secs: u64,
    wake_at: Option<u64>,
    /// The parts of the circumstances that operators set.
    holds: Circumstances,
    /// The clusters that were online at the last plan.
    online: Clusters,
    /// The clusters that have not reported to a restored hub.
    unsynced: Clusters,
    removed: Clusters,
}

impl Fleet {
    pub fn site(&mut self, cluster: &str) -> &mut Site {
        let number = self.number(cluster);
        &mut self.members[number as usize].site
    }

    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Makes any decision, and plans.
    pub fn write_facts<T>(&mut self, decide: impl FnOnce(&mut Delivery, Library<'_>, &Circumstances) -> T) -> T {
        let now = self.circumstances();
        let result = self.log.write(|delivery, library| decide(delivery, library, &now));
        self.run(0);
        result
    }

    /// One word for each cluster, in the order of joining. `None` becomes `-`.
    pub fn each(&self, read: impl Fn(&Site) -> Option<String>) -> String {
        Vec::from_iter(self.members.iter().map(|member| read(&member.site).unwrap_or_else(|| "-".into()))).join(" ")
    }

    /// The image tag of a Deployment or Job in each cluster, such as `2 1 -`.
    #[must_use]
    pub fn tags(&self, workload: &str) -> String {
        self.each(|site| site.tag_history(workload).last().cloned())
    }

    /// All tags that it has had in each cluster, such as `1,bad,1 1 1`.
    #[must_use]
    pub fn histories(&self, workload: &str) -> String {
        self.each(|site| Some(site.tag_history(workload).join(",")).filter(|history| !history.is_empty()))
    }

    /// The value of a ConfigMap in each cluster.
    #[must_use]
    pub fn values(&self, name: &str) -> String {
        self.each(|site| Some(site.object("ConfigMap", name)?["data"]["value"].as_str()?.to_owned()))
    }

    /// An object's bundle in each cluster, without the root source's name. An orphan has `nobody`.
    #[must_use]
    pub fn owners(&self, kind: &str, name: &str) -> String {
        self.each(|site| {
            site.object(kind, name)?;
            Some(site.owner(kind, name).map_or("nobody".into(), |owner| owner.trim_start_matches("main/").into()))
        })
    }

    #[must_use]
    pub fn uids(&self, kind: &str, name: &str) -> String {
        self.each(|site| site.uid(kind, name))
    }

    /// The bundles in each spoke's ledger, without the root source's name, such as `db,web web -`.
    #[must_use]
    pub fn bundles(&self) -> String {
        self.each(|site| {
            let names = Vec::from_iter(site.entries().keys().map(|name| name.trim_start_matches("main/")));
            (!names.is_empty()).then(|| names.join(","))
        })
    }

    /// The reports of connected spokes that say anything but "applied and working".
    #[must_use]
    pub fn troubles(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        for Member { name, site } in self.members.iter().filter(|member| member.site.is_connected()) {
            for bundle in site.entries().keys() {
                let report = site.report(bundle);
                if !report.is_some_and(|report| report.is_passing()) {
                    let problems = report.iter().flat_map(|report| &report.problems).map(|problem| &problem.message);
                    let sync = report.map(|report| report.sync);
                    troubles.push(format!("{name} {bundle}: {sync:?} {:?}", Vec::from_iter(problems)));
                }
            }
        }
        troubles
    }

    pub fn run(&mut self, secs: u64) -> &mut Self {
        let end = self.elapsed_secs + secs;
        self.read_sites();
        self.plan();
        while self.elapsed_secs < end {
            let step_end = (self.elapsed_secs / STEP_SECS + 1) * STEP_SECS;
            self.elapsed_secs = step_end.min(end).min(self.wake_at.unwrap_or(end).max(self.elapsed_secs + 1));
            let now = self.unix_millis();
            self.members.iter_mut().for_each(|member| member.site.run_until(now));
            let is_due = self.wake_at.is_some_and(|at| at <= self.elapsed_secs);
            if self.read_sites() || is_due || self.elapsed_secs.is_multiple_of(HOUR) {
                self.plan();
            }
        }
        self
    }

    /// Long enough for any rollout of the scenarios to end, also by a deadline.
    pub fn settle(&mut self) -> &mut Self {
        self.run(40 * MINUTE).fail_over()
    }

    /// Elects a leader that has only a snapshot.
    pub fn fail_over(&mut self) -> &mut Self {
        self.log.fail_over();
        self
    }

    fn number(&self, cluster: &str) -> Cluster {
        self.members.iter().position(|member| member.name == cluster).expect("no such cluster") as Cluster
    }

    fn unix_millis(&self) -> u64 {
        (START_SECS + self.elapsed_secs) * 1_000
    }

    /// Returns whether the hub has learned anything.
    fn read_sites(&mut self) -> bool {
        let length = self.log.length;
        let mut online = Clusters::new();
        let mut has_unknown_bundle = false;
        for (number, Member { site, .. }) in (0..).zip(&mut self.members) {
            if !site.is_connected() || self.removed.contains(number) {
                continue;
            }
            online.insert(number);
            if self.unsynced.remove(number) {
                has_unknown_bundle |= site.recounts().iter().any(|own| self.log.state().named(&own.bundle).is_none());
                self.log.write(|delivery, library| {
                    let is_stored = |variant: &_| library.variant(variant).is_some();
                    let store = |kind, body| library.add(kind, body);
                    let (held, gone) = delivery.compare_recounts(number, site.recounts().to_vec(), is_stored, store);
                    delivery.resync(number, &held, &gone);
                    delivery.finish_resync(number);
                });
            }
            for report in site.take_reports() {
                self.log.write(|delivery, _| delivery.report(number, &report));
            }
        }
        if has_unknown_bundle {
            self.publish(&[]);
        }
        std::mem::replace(&mut self.online, online) != self.online || self.log.length != length
    }

    /// Plans until nothing changes, and then tells the sites.
    fn plan(&mut self) {
        for _ in 0..PLANS_PER_INSTANT_MAX {
            let length = self.log.length;
            let now = self.circumstances();
            let plan = self.log.write(|delivery, library| delivery.plan(library, &now));
            self.wake_at = plan.wake_at;
            plan.backfills.iter().for_each(|request| self.serve(request));
            if self.log.length == length {
                for number in &self.online {
                    self.members[number as usize].site.deliver(&self.log.orders(number), &self.log.bodies);
                }
                return;
            }
        }
        panic!("the plans do not come to rest");
    }

    fn circumstances(&self) -> Circumstances {
        let root = self.git.repository.head(ROOT_SOURCE).expect("nothing has been pushed");
        let managed =
            Clusters::from_iter(self.cluster_facts().iter().map(|cluster| cluster.number)) - &self.holds.observing;
        let in_window = managed.iter().filter(|number| {
            let windows = &root.catalog.clusters[&self.members[*number as usize].name].spec.maintenance;
            !windows.is_empty() && gate(windows, self.unix_millis()) == Gate::Open
        });
        let hour = (START_SECS + self.elapsed_secs) / HOUR;
        Circumstances {
            now_secs: self.elapsed_secs,
            unix_millis: Some(self.unix_millis()),
            guard_window: GuardWindow { after: hour - 24, current: hour },
            in_window: in_window.collect(),
            managed,
            online: self.online.clone(),
            connected: self.online.clone(),
            generations: self.log.generations.iter().map(|(cluster, generation)| (*cluster, *generation)).collect(),
            permitted_policies: git::permitted_policies(&root.catalog),
            ..self.holds.clone()
        }
    }
}

/// A bundle of the root source needs no prefix.
fn full_name(bundle: &str) -> String {
    if bundle.contains('/') { bundle.into() } else { format!("{ROOT_SOURCE}/{bundle}") }
}
