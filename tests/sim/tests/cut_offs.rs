//! Runs `revertIfCutOff` under random faults, and through scripted cut-offs, restarts and hub outages.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_delivery::facts::Status;
use hub_desired::source::catalog::spec::OnFailure;
use hub_releases::facts::Standing;
use tests_sim::invariants::reverts::Reverts;
use tests_sim::invariants::{Context, Invariant, Occurrence, liveness};
use tests_sim::{Rng, Settings, Sweep, World, run_with_cut_offs};

const BUNDLE: &str = "main/b0";

fn reverted_sites(world: &World) -> usize {
    let has_reverted = |cluster: &&String| {
        let mut trials = world.ledger(cluster).unwrap().roots.iter().flat_map(|root| root.trials.values());
        trials.any(|trial| trial.reverted.is_some())
    };
    world.clusters().iter().filter(has_reverted).count()
}

/// `DROVER_SIM_SEEDS` sets the number of seeds and `DROVER_SIM_FIRST` the first seed.
#[test]
fn reverts_keep_all_invariants_under_faults() {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let first = number("DROVER_SIM_FIRST").unwrap_or(0);
    let count = number("DROVER_SIM_SEEDS").unwrap_or(tests_sweep::quick_or_full(20, 100));
    let run = |seed, is_traced| run_with_cut_offs(Settings { seed, bug: None, is_traced }, None);
    let (mut failed, mut reverted) = (Vec::new(), 0);
    for seed in first..first + count {
        let world = run(seed, false);
        failed.extend(world.violation().map(|violation| (seed, Sweep::CutOffs.report(seed, violation))));
        reverted += reverted_sites(&world) as u64;
    }
    let reports: Vec<&str> = failed.iter().map(|(_, report)| report.as_str()).collect();
    assert!(failed.is_empty(), "{}\n{}", run(failed[0].0, true).trace(), reports.join("\n"));
    assert!(reverted >= count / 4, "only {reverted} sites reverted");
}

/// Sees no creations, so that every deletion of a revert looks wrong.
#[derive(Default)]
struct Uninformed(Reverts);

impl Invariant for Uninformed {
    fn name(&self) -> &'static str {
        "uninformed"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        if matches!(seen, Occurrence::RequestCompleted { .. }) { Ok(()) } else { self.0.see(seen, context) }
    }
}

#[test]
fn invariant_detects_the_deletion_of_an_older_object() {
    let run =
        |seed| run_with_cut_offs(Settings { seed, bug: None, is_traced: false }, Some(Box::<Uninformed>::default()));
    assert!((0..20).any(|seed| run(seed).violation().is_some_and(|violation| violation.invariant == "uninformed")));
}

fn pass(world: &mut World, millis: u64) {
    world.run_until(world.now_millis() + millis);
    assert_eq!(world.violation(), None, "{}", world.trace());
}

fn settled(seed: u64, on_failure: OnFailure) -> World {
    let mut world = World::with_canary(seed, on_failure, 60);
    pass(&mut world, 300_000);
    assert_eq!(liveness::unsettled(&world), [""; 0]);
    world
}

/// The images and ConfigMaps of all clusters, and their number of volume claims.
fn content(world: &World) -> (Vec<String>, usize) {
    let (mut objects, mut claims) = (Vec::new(), 0);
    for state in world.clusters().iter().map(|cluster| world.state(cluster).unwrap()) {
        for identity in state.identities() {
            match identity.kind.kind.as_str() {
                "Deployment" => objects.push(state.object(identity).unwrap()["spec"]["template"].to_string()),
                "ConfigMap" => objects.push(identity.to_string()),
                kind => claims += usize::from(kind == "PersistentVolumeClaim"),
            }
        }
    }
    (objects, claims)
}

fn await_change(world: &mut World, before: &[String]) {
    while content(world).0 == before {
        assert!(world.now_millis() < 600_000, "{}", world.trace());
        pass(world, 50);
    }
}

#[test]
fn canary_undoes_a_cut_off_through_restarts_and_stops_the_wave() {
    for seed in 0..12 {
        let mut world = settled(seed, if seed % 2 == 0 { OnFailure::Pause } else { OnFailure::Rollback });
        let (mut rng, (before, _)) = (Rng::new(seed), content(&world));
        world.commit_cut_off();
        await_change(&mut world, &before);
        for _ in 0..seed / 2 * 4 {
            world.restart_spokes();
            pass(&mut world, rng.between(1_000, 20_000));
        }
        pass(&mut world, 300_000);
        assert_eq!((content(&world), reverted_sites(&world)), ((before, 1), 1), "seed {seed}");
        let fleet = world.fleet().unwrap();
        let bundle = fleet.bundle(BUNDLE).unwrap();
        let newest = fleet.delivery().rules.applications[bundle.spec.home.unwrap().app].releases.last().unwrap();
        let (standing, status) = if seed % 2 == 0 {
            (Standing::Failed, Status::CutOff)
        } else {
            (Standing::RolledBack, Status::KeptObjects)
        };
        assert_eq!((newest.marks.stages[0].standing, bundle.with_status(status).len()), (standing, 1), "seed {seed}");
    }
}

#[test]
fn only_a_long_hub_outage_reverts_a_good_change() {
    for (outage_millis, reverted) in [(40_000, 0), (90_000, 1)] {
        let mut world = settled(1, OnFailure::Pause);
        let (before, _) = content(&world);
        world.release();
        await_change(&mut world, &before);
        world.start_hub_outage(outage_millis);
        pass(&mut world, 400_000);
        assert_eq!(reverted_sites(&world), reverted);
        assert_eq!(
            (content(&world).0 == before, liveness::unsettled(&world).is_empty()),
            (reverted == 1, reverted == 0)
        );
    }
}

#[test]
fn object_that_someone_creates_just_before_the_apply_is_kept() {
    assert_eq!(run_with_cut_offs(Settings { seed: 43, bug: None, is_traced: false }, None).violation(), None);
}
