//! Tests that a publish which lists only the changed clusters has the same effect as one that lists all.

use hub_desired::goal::StageRole;
use proptest::prelude::*;
use roaring::RoaringBitmap;

use super::*;
use crate::state::command::{BundleHead, GoalPart};

const CLUSTERS: [&str; 5] = ["a", "b", "c", "d", "e"];

fn hub() -> Hub {
    Hub::new(&CLUSTERS)
}

/// The pair of each cluster; `None` if it is not targeted.
type Goal = [Option<Pair>; CLUSTERS.len()];

/// A plain bundle and two stages.
fn head(commit: usize, goal: &Goal, scope: Option<&RoaringBitmap>) -> publish::Head {
    let in_scope = (0..).zip(goal).filter(|(at, _)| scope.is_none_or(|scope| scope.contains(*at)));
    let goal = Vec::from_iter(in_scope.filter_map(|(at, pair)| Some(((*pair)?, [at].into()))));
    let roles =
        [("web", None), ("first", Some(StageRole::First)), ("later", Some(StageRole::After("main/first".into())))];
    let bundle = |(name, stage): (&str, _)| {
        (format!("main/{name}"), DesiredBundle { goal: goal.clone(), scope: scope.cloned(), stage, ..<_>::default() })
    };
    publish::Head {
        source: "main".into(),
        commit: format!("c{commit}"),
        bundles: roles.map(bundle).into(),
        ..<_>::default()
    }
}

/// Rewrites the commands of a publish so that they list every cluster.
fn in_full(commands: &[Command], goal: &Goal) -> Vec<Command> {
    let Some(Command::Publish(publish)) = commands.last() else { return Vec::new() };
    let (clusters, pairs): (Vec<u32>, Vec<Pair>) =
        (0..).zip(goal).filter_map(|(at, pair)| Some((at, (*pair)?))).unzip();
    let clusters = Vec::from_iter(clusters.into_iter().zip(0..));
    let part = |head: &BundleHead| {
        let (bundle, pairs, clusters) = (head.bundle.clone(), pairs.clone(), clusters.clone());
        Command::Goal(GoalPart { publish: publish.publish, bundle, pairs, clusters })
    };
    let (mut commands, mut publish) = (Vec::from_iter(publish.bundles.iter().map(part)), publish.clone());
    publish.bundles.iter_mut().for_each(|head| (head.amends_without, head.recovered_goal) = (None, None));
    publish.parts = u32::try_from(commands.len()).unwrap();
    commands.push(Command::Publish(publish));
    commands
}

fn applied(fleet: &Fleet, commands: Vec<Command>) -> Fleet {
    let mut next = fleet.clone();
    next.apply(&fleet.decide(Entry { parent: fleet.revision(), at_unix_millis: fleet.at_unix_millis(), commands }))
        .unwrap();
    next
}

#[test]
fn a_new_cluster_is_the_only_one_in_the_log() {
    let mut hub = hub();
    let mut goal = [Some(hub.facts.variant("ConfigMap", &names(1))); CLUSTERS.len()];
    let last = goal[4].take();
    let fleet = applied(&hub.fleet, publish::publish(&hub.fleet, &head(0, &goal, None)));
    goal[4] = last;
    assert_eq!(listed(&publish::publish(&fleet, &head(1, &goal, None))), [4; 3]);
}

fn listed(commands: &[Command]) -> Vec<u32> {
    let parts = commands.iter().filter_map(|command| if let Command::Goal(part) = command { Some(part) } else { None });
    parts.flat_map(|part| &part.clusters).map(|(cluster, _)| *cluster).collect()
}

#[test]
fn a_recovered_hub_lists_no_unchanged_goal() {
    let mut hub = hub();
    let goal = [Some(hub.facts.variant("ConfigMap", &names(1))); CLUSTERS.len()];
    let fleet = applied(&hub.fleet, publish::publish(&hub.fleet, &head(0, &goal, None))).recovered(hub.now + 1);
    let commands = publish::publish(&fleet, &head(0, &goal, None));
    // The later stage has no goal before its first promotion.
    assert_eq!(listed(&commands), [0, 1, 2, 3, 4]);
    let fleet = applied(&fleet, commands);
    assert!(fleet.bundles().values().all(|bundle| bundle.published_goal().unwrap().len() == CLUSTERS.len()));
}

#[test]
fn an_amendment_of_another_recovered_goal_is_refused() {
    let mut hub = hub();
    let [first, second] = [1, 2].map(|count| [Some(hub.facts.variant("ConfigMap", &names(count))); CLUSTERS.len()]);
    let [fleet, mut other] = [&first, &second]
        .map(|goal| applied(&hub.fleet, publish::publish(&hub.fleet, &head(0, goal, None))).recovered(hub.now + 1));
    let commands = publish::publish(&fleet, &head(0, &first, None));
    let entry = Entry { parent: other.revision(), at_unix_millis: other.at_unix_millis(), commands };
    assert!(other.apply(&other.decide(entry)).unwrap_err().to_string().contains("has no goal to amend"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn an_amendment_gives_the_same_state(edits in prop::collection::vec((0..5_u32, 0..7_usize, any::<bool>()), 8..16)) {
        let mut hub = hub();
        let variants = [1, 2, 3].map(|count| hub.facts.variant("ConfigMap", &names(count)));
        let mut goal = [Some(variants[0]); CLUSTERS.len()];
        hub.fleet = applied(&hub.fleet, publish::publish(&hub.fleet, &head(0, &goal, None)));
        for (commit, (cluster, choice, is_scoped)) in (1..).zip(edits) {
            let variables = Digest::of(&[u8::from(choice % 2 == 0)]);
            goal[cluster as usize] = variants.get(choice / 2).map(|pair| Pair { variables, ..*pair });
            let scope = is_scoped.then(|| RoaringBitmap::from([cluster]));
            let commands = publish::publish(&hub.fleet, &head(commit, &goal, scope.as_ref()));
            prop_assert_eq!(&commands, &publish::publish(&hub.fleet, &head(commit, &goal, None)));
            prop_assert_eq!(applied(&hub.fleet, commands.clone()), applied(&hub.fleet, in_full(&commands, &goal)));
            commands.into_iter().for_each(|command| hub.queue.push(command));
            hub.run();
            let recovered = hub.fleet.clone().recovered(hub.now + 1);
            let mut later = goal;
            later.rotate_left(choice % 3);
            let commands = publish::publish(&recovered, &head(commit + choice % 3, &later, None));
            prop_assert_eq!(applied(&recovered, commands.clone()), applied(&recovered, in_full(&commands, &later)));
        }
    }
}
