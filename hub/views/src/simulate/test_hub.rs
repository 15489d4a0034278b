//! A small fleet for the tests of views: commits of image tags, reports, commands and time.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::state::command::RolloutAction;
use hub_delivery::facts::Status;
use hub_delivery::{Desired, Inputs, SourceGoals};
use hub_desired::goal::Pair;
use proto_model::{Digest, Health, Settings, Sync, Variables, Variant};
use serde_json::json;

use super::hub::VirtualHub;

pub(crate) const WEB: &str = "main/web";
pub(crate) const AT_ONCE: &str = r#"{"waves": [{}]}"#;

/// The clusters `a`, `b` and `c` have their name as the label `site`.
pub(crate) struct TestHub {
    pub(crate) hub: VirtualHub,
    /// The next commit.
    pub(crate) goals: SourceGoals,
    commits: u32,
}

impl TestHub {
    pub(crate) fn new() -> Self {
        let clusters = ["a", "b", "c"].map(|name| (name.to_owned(), BTreeMap::from([("site".into(), name.into())])));
        let hub = VirtualHub::new("main", &clusters.into(), 1_700_000_000_000).unwrap();
        Self { hub, goals: SourceGoals::default(), commits: 0 }
    }

    /// Adds a bundle to the next commit, with tag 1. Each letter of `clusters` is one.
    pub(crate) fn declare(&mut self, bundle: &str, clusters: &str, policy: &str) -> &mut Desired {
        let policy = Arc::new(serde_json::from_str(policy).unwrap());
        let mut desired =
            Desired { policy, inputs: Inputs { is_edited: true, ..Inputs::default() }, ..Desired::default() };
        let names = Vec::from_iter(clusters.chars().map(String::from));
        desired.wanted.set(&self.hub.numbers(&names), Some(self.pair(bundle, "1")));
        self.goals.bundles.entry(bundle.into()).insert_entry(desired).into_mut()
    }

    /// A Pod with one container for each of the tags, such as `2+1`.
    pub(crate) fn pair(&mut self, bundle: &str, tags: &str) -> Pair {
        let container = |(index, tag)| json!({"name": format!("c{index}"), "image": format!("web:{tag}")});
        let spec = json!({"containers": Vec::from_iter(tags.split('+').enumerate().map(container))});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
        let objects = vec![self.hub.status.add(pod.to_string().into_bytes())];
        let settings = Settings { namespace: Some(bundle.replace('/', "-")), ..Settings::default() };
        let variant = self.hub.status.add(Variant { settings, objects }.encode());
        Pair { variant, variables: Variables::default().digest() }
    }

    pub(crate) fn edit(&mut self, bundle: &str, tags: &str) -> &mut Self {
        let pair = self.pair(bundle, tags);
        let wanted = &mut self.goals.bundles.get_mut(bundle).unwrap().wanted;
        wanted.set(&wanted.clusters(), Some(pair));
        self
    }

    /// Publishes a commit, and returns its id.
    pub(crate) fn commit(&mut self) -> String {
        self.commits += 1;
        let commit = Digest::of(&self.commits.to_be_bytes()).to_string().split_off(24);
        self.hub.publish(&commit, self.goals.clone()).unwrap();
        self.goals.removed_commits.clear();
        commit
    }

    pub(crate) fn push(&mut self, tags: &str) -> String {
        self.edit(WEB, tags).commit()
    }

    pub(crate) fn report(&mut self, cluster: &str, bundle: &str, state: (Sync, Health)) -> &mut Self {
        self.hub.report(self.hub.fleet.clusters()[cluster].number, bundle, state);
        self.hub.settle().unwrap();
        self
    }

    /// Lets the connected clusters finish each update that they get, without any time passing.
    pub(crate) fn apply(&mut self) -> &mut Self {
        loop {
            let offline = self.hub.numbers(&self.hub.status.offline);
            let bundles = self.hub.fleet.bundles();
            let due = bundles.map(|(name, own)| {
                (name.to_owned(), own.with_status(Status::Fresh) | own.with_status(Status::Removing))
            });
            let due = Vec::from_iter(
                due.flat_map(|(name, all)| (all - &offline).into_iter().map(move |own| (own, name.clone()))),
            );
            if due.is_empty() {
                return self;
            }
            due.iter().for_each(|(cluster, name)| self.hub.report(*cluster, name, (Sync::Applied, Health::Healthy)));
            self.hub.settle().unwrap();
        }
    }

    pub(crate) fn pass(&mut self, secs: u64) -> &mut Self {
        self.hub.now_millis += secs * 1_000;
        self.hub.settle().unwrap();
        self
    }

    pub(crate) fn set_offline(&mut self, clusters: &str) -> &mut Self {
        self.hub.status.offline = clusters.chars().map(String::from).collect();
        self.pass(0)
    }

    pub(crate) fn command(&mut self, bundle: &str, action: RolloutAction) -> &mut Self {
        self.hub.request(bundle, action, None);
        self.pass(0)
    }
}
