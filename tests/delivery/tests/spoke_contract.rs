//! Checks the behaviour of the spoke that `hub/delivery` relies on, with assignments that are written by hand.

use hub_desired::desired::ClusterFacts;
use proto_model::assign::{Entry, RULES};
use proto_model::revert::RevertPermit;
use proto_model::verdict::Verdict;
use proto_model::{Assignment, GroupKind, Identity, Permit, ProblemReason, Report, Sync, Variables};
use tests_delivery::repository::{Files, ROOT_SOURCE, Repository};
use tests_delivery::site::{Orders, Site};
use tests_delivery::yaml::{bundle, config_map, deployment};

const START: u64 = 1_800_000_000_000;

struct Bench {
    repository: Repository,
    site: Site,
    orders: Orders,
    now: u64,
}

impl Bench {
    fn new() -> Self {
        Self { repository: Repository::default(), site: Site::new("a", START), orders: Orders::default(), now: START }
    }

    /// Changes an entry without sending it.
    fn assign(&mut self, name: &str, spec: &str, manifests: &[String], permit: Permit) -> &mut Self {
        let files = [("drover.yaml", bundle(name, spec)), ("all.yaml", manifests.join("---\n"))];
        let files = Files::from(files.map(|(path, text)| (format!("{name}/{path}"), text)));
        let commit = self.repository.push(ROOT_SOURCE, None, files);
        let goals = self.repository.goals(&commit, &[ClusterFacts { name: "a".into(), ..ClusterFacts::default() }]);
        let name = format!("main/{name}");
        let variant = goals.bundles[&name].pairs[0].0.variant;
        let assignment = Assignment { variant, variables: Variables::default(), permit, rules: RULES };
        self.orders.entries.insert(name, Entry::Run(assignment));
        self
    }

    fn run(&mut self, secs: u64) {
        self.orders.generation += 1;
        self.site.deliver(&self.orders, &self.repository.bodies);
        self.now += secs * 1_000;
        self.site.run_until(self.now);
    }

    fn report(&self, name: &str) -> &Report {
        self.site.report(&format!("main/{name}")).unwrap()
    }

    fn state(&self, name: &str) -> (Sync, Option<Verdict>) {
        (self.report(name).sync, self.report(name).release.verdict)
    }
}

const PASSING: (Sync, Option<Verdict>) = (Sync::Applied, Some(Verdict::Passing));
const FAILING: (Sync, Option<Verdict>) = (Sync::Applied, Some(Verdict::Failing));

#[test]
fn only_the_crash_of_an_update_is_a_crashing_update() {
    let mut bench = Bench::new();
    bench.assign("web", "", &[deployment("web", "bad1")], Permit::default()).run(60);
    assert_eq!(bench.state("web"), FAILING);
    assert!(!bench.report("web").has_crashing_update() && !bench.report("web").installed);

    bench.assign("web", "", &[deployment("web", "1")], Permit::default()).run(60);
    assert_eq!(bench.state("web"), PASSING);

    bench.assign("web", "", &[deployment("web", "bad2")], Permit::default()).run(60);
    assert_eq!(bench.state("web"), FAILING);
    assert!(bench.report("web").has_crashing_update());
    assert_eq!(bench.site.tag_history("web"), ["bad1", "1", "bad2"]);
}

#[test]
fn a_crash_outside_a_release_is_reported_until_the_repair() {
    let mut bench = Bench::new();
    bench.assign("web", "", &[deployment("web", "1")], Permit::default()).run(60);
    bench.site.crash("web");
    bench.run(60);
    assert_eq!(bench.state("web"), FAILING);
    bench.site.repair("web");
    bench.run(60);
    assert_eq!(bench.state("web"), PASSING);
}

#[test]
fn a_kept_object_goes_to_its_new_owner_later() {
    let mut bench = Bench::new();
    let (web, shared) = (deployment("web", "1"), config_map("shared", "1"));
    bench.assign("web", "", &[web.clone(), shared], Permit::default()).run(10);
    let uid = bench.site.uid("ConfigMap", "shared").unwrap();
    let kept = Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: "shared".into() };
    bench.assign("web", "", &[web], Permit { keep: [kept].into(), ..Permit::default() }).run(60);
    assert_eq!(bench.state("web"), PASSING);
    assert!(bench.report("web").release.has_kept_objects);

    bench.assign("db", "", &[config_map("shared", "2")], Permit::default()).run(10);
    assert_eq!(bench.site.uid("ConfigMap", "shared"), Some(uid));
    assert_eq!(bench.site.owner("ConfigMap", "shared").unwrap(), "main/db");
    assert_eq!([bench.state("web"), bench.state("db")], [PASSING; 2]);
}

#[test]
fn a_removal_whose_objects_all_move_needs_no_permit_and_ends_without_a_variant() {
    let mut bench = Bench::new();
    bench.assign("web", "", &[deployment("web", "1")], Permit::default()).run(10);
    let uid = bench.site.uid("Deployment", "web").unwrap();
    bench.orders.entries.insert("main/web".into(), Entry::Remove(Permit::default()));
    bench.assign("shop", "", &[deployment("web", "1")], Permit::default()).run(10);
    assert_eq!(bench.site.uid("Deployment", "web"), Some(uid));
    assert_eq!(bench.report("web").variant, None);
    assert_eq!(bench.state("shop"), PASSING);
}

#[test]
fn a_change_that_cuts_the_site_off_is_undone_and_has_no_verdict() {
    let mut bench = Bench::new();
    bench.assign("web", "", &[deployment("web", "1")], Permit::default()).run(10);
    let revert = Some(Box::new(RevertPermit { after_secs: 60, ..RevertPermit::default() }));
    bench.assign("web", "", &[deployment("web", "cutoff")], Permit { revert, ..Permit::default() }).run(30);
    assert!(!bench.site.is_connected());
    bench.run(60);
    assert_eq!(bench.site.tag_history("web"), ["1", "cutoff", "1"]);
    assert_eq!(bench.state("web"), (Sync::Failed, None));
    assert!(bench.report("web").has_reason(ProblemReason::CutOff));
}
