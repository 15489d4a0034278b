//! Tests which late values are checked, and what is published meanwhile.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use hub_desired::desired::*;
use hub_desired::goal::Goal;
use hub_desired::source::catalog::Defect;
use hub_desired::testing::{bundle, catalog, snapshot};
use proto_model::Digest;
use serde_json::json;

use super::testing;
use crate::publish;
use crate::state::Fleet;
use crate::state::command::Command;

/// A hub with one chart, whose samples all pass.
struct Hub {
    fleet: Fleet,
    renderings: Renderings,
    requested: Vec<RenderInput>,
}

impl Hub {
    fn new() -> Self {
        let mut fleet = Fleet::new("h");
        let source = Command::Source {
            source: "main".into(),
            url: "/r".into(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        };
        fleet = fleet.after(&source).unwrap();
        Self { fleet, renderings: Renderings::default(), requested: Vec::new() }
    }

    /// One cluster for each id.
    fn declare<T: ToString>(&mut self, ids: impl IntoIterator<Item = T>) -> &mut Self {
        let cluster = |(number, id): (usize, T)| (format!("c{number}"), [("id".to_owned(), id.to_string())].into());
        let declared: BTreeMap<_, _> = ids.into_iter().enumerate().map(cluster).collect();
        while let Some(command) = publish::declare(&self.fleet, "main", &declared) {
            self.fleet = self.fleet.after(&command).unwrap();
        }
        self
    }

    /// Finishes the requested check of an id. `pilot` differs.
    fn check(&mut self, id: &str) -> &mut Self {
        let cluster = |input: &RenderInput| input.instance.clone().unwrap().cluster;
        let input =
            self.requested.iter().find(|input| input.late.as_ref().unwrap().clusters[&cluster(input)] == [id]).unwrap();
        if id == "pilot" {
            let failure = RenderFailure { defects: vec![Defect::new("a", 1, "differs")], refused: None };
            self.renderings.failed.insert(input.digest);
            self.renderings.causes.insert(input.digest, failure.into());
        } else {
            self.renderings.done.insert(input.digest, rendering());
        }
        self
    }

    /// Returns each cluster's goal.
    fn publish(&mut self) -> String {
        let render = json!({"helm": {"values": {"id": "${cluster.labels.id}"}}});
        let spec = json!({"path": "b", "targets": [{"selector": {}}], "variables": {"cluster": {"late": true}}, "render": render});
        let snapshot = snapshot(&[("drover.yaml", &bundle("b", &spec.to_string())), ("b/Chart.yaml", "name: b")]);
        let catalog = &catalog(&snapshot);
        let inputs = Inputs {
            catalog,
            common: &SharedDeclarations::of([catalog]),
            source_recipes: &source_recipes(catalog, &snapshot, "1.33".into()),
            clusters: &Vec::from_iter(
                self.fleet.clusters().iter().map(|(name, known)| publish::cluster_facts(name, known)),
            ),
            renderings: &Renderings::default(),
            tools: &Tools::default(),
        };
        self.renderings.done.insert(RenderPlan::of(inputs, |_| true).inputs()[0].digest, rendering());
        let inputs = Inputs { renderings: &self.renderings, ..inputs };
        self.requested = testing::publish(&mut self.fleet, "1", inputs).missing;
        let Some(bundle) = self.fleet.bundle("main/b") else { return "held".into() };
        let word = |cluster: u32| match bundle.wanted.get(cluster).map_or(Goal::Remove, Goal::from) {
            Goal::Run(_) => "run",
            Goal::Unchecked { .. } => "unchecked",
            Goal::Withheld { .. } => "refused",
            Goal::Pending { .. } | Goal::Remove => "other",
        };
        Vec::from_iter(bundle.wanted.clusters().iter().map(word)).join(" ")
    }
}

fn rendering() -> Rendering {
    Rendering { variant: Digest::of(b"shared"), meta: Default::default() }
}

#[test]
fn each_set_is_checked_once_before_its_clusters_get_content() {
    let mut hub = Hub::new();
    assert_eq!(hub.declare(["a", "b", "b", "pilot"]).publish(), "held");
    assert_eq!(hub.requested.len(), 3);
    assert_eq!(hub.check("a").publish(), "run unchecked unchecked unchecked");
    assert_eq!(hub.check("pilot").publish(), "run unchecked unchecked refused");

    // A new leader knows only the checks that passed.
    hub.renderings.failed.clear();
    assert_eq!(hub.check("b").publish(), "run run run refused");
    assert_eq!(hub.check("pilot").publish(), "run run run refused");
    assert_eq!(testing::releases(&hub.fleet), 1);

    assert_eq!(hub.declare(["a", "b", "b", "pilot", "new", "a"]).publish(), "run run run refused unchecked run");
    assert_eq!(hub.requested.len(), 1);
    hub.check("new").declare(["pilot", "b", "b", "changed", "new", "a"]).publish();
    assert_eq!(hub.check("changed").publish(), "refused run run run run run");
}

#[test]
fn published_goals_stay_until_a_new_leader_has_checked_them() {
    let mut hub = Hub::new();
    hub.declare(["a", "b"]).publish();
    assert_eq!(hub.check("a").check("b").publish(), "run run");
    hub.renderings = Renderings::default();
    assert_eq!(hub.declare(["a", "pilot"]).publish(), "run run");
    assert_eq!(hub.check("a").publish(), "run run");
    assert_eq!(hub.check("pilot").publish(), "run refused");
}

#[test]
fn a_large_bundle_waits_for_its_checks_too() {
    let mut hub = Hub::new();
    assert_eq!(hub.declare(0..1_001).publish(), "held");
    assert!(hub.requested.iter().any(RenderInput::is_late_check));
}
