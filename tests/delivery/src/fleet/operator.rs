//! The commands of people, and the answers that they get.

use std::collections::BTreeSet;

use hub_delivery::facts::{Actor, Pull};
use hub_delivery::{Done, GateVerdict, Prepull, Refusal, Verb};
use hub_releases::facts::{Cluster, Clusters, Metrics};
use hub_releases::rules::holds::Hold;
use proto_model::suspend::CLUSTER;

use super::{Fleet, full_name};
use crate::log::Backup;
use crate::site::Site;

impl Fleet {
    /// `group` is `None` for a token.
    pub fn command_as(&mut self, name: &str, group: Option<&str>, bundle: &str, verb: &Verb) -> Result<Done, Refusal> {
        let groups = group.map(|group| vec![group.to_owned()]);
        let by = Actor { name: name.into(), groups, reason: String::new(), at_unix_millis: self.unix_millis() };
        let length = self.log.length;
        let result = self.log.write(|delivery, _| delivery.command(&full_name(bundle), verb, &by));
        assert!(result.is_ok() || self.log.length == length, "a refused command has changed something");
        self.run(0);
        result
    }

    /// The reason why the command is refused, if it is.
    pub fn refusal(&mut self, bundle: &str, verb: &Verb) -> Option<Refusal> {
        self.command_as("admin", None, bundle, verb).err()
    }

    #[track_caller]
    pub fn command(&mut self, bundle: &str, verb: &Verb) -> &mut Self {
        assert_eq!(self.refusal(bundle, verb), None);
        self
    }

    #[track_caller]
    pub fn approve(&mut self, bundle: &str) -> &mut Self {
        self.command(bundle, &Verb::Approve { commit: None, wave: None })
    }

    #[track_caller]
    pub fn roll_back(&mut self, bundle: &str) -> &mut Self {
        self.command(bundle, &Verb::RollBack { to: None })
    }

    #[track_caller]
    pub fn skip(&mut self, bundle: &str, cluster: &str) -> &mut Self {
        self.command(bundle, &Verb::Skip(self.number(cluster)))
    }

    /// Why the cluster does not run the bundle's newest release.
    #[must_use]
    pub fn hold(&self, bundle: &str, cluster: &str) -> Option<Hold> {
        let waiting = self.log.state().explain(self.log.library(), &self.circumstances(), &full_name(bundle));
        waiting.into_iter().find(|waiting| waiting.clusters.contains(self.number(cluster))).map(|waiting| waiting.hold)
    }

    /// The names of the objects that an approval would delete in each cluster, such as `a,b a,b -`.
    #[must_use]
    pub fn held_deletions(&self, bundle: &str) -> String {
        let all = self.log.state().held_deletions(self.log.library(), &self.circumstances(), &full_name(bundle));
        let words = (0..self.members.len() as Cluster).map(|number| {
            let own = all.iter().filter(|held| held.cluster == number).flat_map(|held| &held.objects);
            let names = BTreeSet::from_iter(own.map(|object| object.name.as_str()));
            if names.is_empty() { "-".into() } else { Vec::from_iter(names).join(",") }
        });
        Vec::from_iter(words).join(" ")
    }

    #[track_caller]
    pub fn approve_deletions(&mut self, bundle: &str) -> &mut Self {
        let (bundle, now) = (full_name(bundle), self.circumstances());
        let result = self.log.write(|delivery, library| {
            let shown = delivery.held_deletions(library, &now, &bundle);
            delivery.approve_deletions(library, &now, &bundle, &shown)
        });
        assert_eq!(result, Ok(()));
        self.run(0)
    }

    /// Gives every wave that is being measured this result.
    pub fn report_metrics(&mut self, metrics: Metrics) -> &mut Self {
        let verdict = match metrics {
            Metrics::Good => GateVerdict::Passed,
            Metrics::Bad => GateVerdict::Failed("too many errors".into()),
        };
        for wave in self.log.state().gated_waves(self.elapsed_secs) {
            self.log.write(|delivery, _| delivery.report_metrics(&wave.id, &verdict));
        }
        self.run(0)
    }

    /// The names of the clusters that are asked to pull images.
    #[must_use]
    pub fn pulling(&self) -> String {
        let asked = Clusters::from_iter(self.prepulls().iter().map(|prepull| prepull.cluster));
        Vec::from_iter(asked.iter().map(|number| self.members[number as usize].name.as_str())).join(" ")
    }

    pub fn record_pull(&mut self, cluster: &str, pull: Pull) -> &mut Self {
        let number = self.number(cluster);
        for prepull in self.prepulls().iter().filter(|prepull| prepull.cluster == number) {
            self.log.write(|delivery, _| delivery.record_pull(&prepull.goal, &Default::default(), Some(pull)));
        }
        self.run(0)
    }

    /// Replaces the freeze. An empty list ends it.
    pub fn freeze(&mut self, clusters: &[&str], except_bundles: &[&str]) -> &mut Self {
        let exempt = except_bundles.iter().map(|bundle| full_name(bundle)).collect();
        self.holds.freezes = vec![(self.set_of(clusters), exempt)];
        self.run(0)
    }

    /// Replaces the hub's suspensions of whole clusters.
    pub fn suspend(&mut self, clusters: &[&str]) -> &mut Self {
        self.holds.suspended.insert(CLUSTER.into(), self.set_of(clusters));
        self.run(0)
    }

    /// Puts the cluster's spoke into observe mode, or takes it out.
    pub fn observe(&mut self, cluster: &str, is_observing: bool) -> &mut Self {
        let own = self.set_of(&[cluster]);
        self.holds.observing = if is_observing { &self.holds.observing | own } else { &self.holds.observing - own };
        self.run(0)
    }

    /// Gives the cluster's spoke an older version.
    pub fn set_apply_rules(&mut self, cluster: &str, apply_rules: u32) -> &mut Self {
        self.holds.apply_rules.assign(apply_rules, &self.set_of(&[cluster]));
        self.run(0)
    }

    /// Reinstalls the cluster, which is then empty.
    pub fn replace_cluster(&mut self, cluster: &str) -> &mut Self {
        *self.site(cluster) = Site::new(cluster, self.unix_millis());
        let number = self.number(cluster);
        self.log.write(|delivery, _| delivery.replace_cluster(number));
        self.run(0)
    }

    /// Begins `drover cluster remove`.
    pub fn take_bundles_from(&mut self, cluster: &str, orphans: bool) -> &mut Self {
        let own = self.set_of(&[cluster]);
        if orphans {
            self.holds.orphaning |= &own;
        }
        self.holds.leaving |= own;
        self.publish(&[]);
        self.run(0)
    }

    /// Ends `drover cluster remove`.
    pub fn forget_cluster(&mut self, cluster: &str) -> &mut Self {
        let number = self.number(cluster);
        self.removed.insert(number);
        self.holds.leaving.remove(number);
        self.log.write(|delivery, library| delivery.forget_cluster(library, number));
        self.publish(&[]);
        self.run(0)
    }

    /// Starts a new hub from the backup. Nothing moves until [`Self::resume_hub`].
    pub fn restore(&mut self, backup: &Backup) -> &mut Self {
        self.log.load(backup);
        self.log.write(|delivery, _| delivery.restore());
        self.log.epoch += 1;
        self.holds.awaits_resume = true;
        self.git.published.clear();
        self.unsynced = (0..self.members.len() as Cluster).collect();
        self.members.iter_mut().for_each(|member| member.site.reconnect());
        self.publish(&[]);
        self.run(0)
    }

    pub fn resume_hub(&mut self) -> &mut Self {
        self.holds.awaits_resume = false;
        self.run(0)
    }

    fn prepulls(&self) -> Vec<Prepull> {
        self.log.state().prepulls(self.log.library(), &self.circumstances())
    }

    fn set_of(&self, clusters: &[&str]) -> Clusters {
        clusters.iter().map(|cluster| self.number(cluster)).collect()
    }
}
