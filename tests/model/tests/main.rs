//! Plays the written cases, the months and a short search on the model of the release rules.

use std::fs;
use std::path::Path;

use hub_releases::rules::memory::REMEMBERED;
use tests_model::engine::scale::Fleet;
use tests_model::guarantees::Guarantee;
use tests_model::month::{self, Options};
use tests_model::switches::Rule;
use tests_model::{script, search};
use tests_months::Month;
use tests_sweep::{quick_or_full, sample_or_whole};

fn play_cases(text: &str) {
    let cases = script::cases(text);
    let errors = |case| script::play(case, None).errors.into_iter().map(move |error| format!("{}: {error}", case.name));
    let errors: Vec<String> = cases.iter().flat_map(errors).collect();
    assert!(!cases.is_empty() && errors.is_empty(), "{}", errors.join("\n"));
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap_or_default()
}

#[test]
fn known_faults_have_their_right_results() {
    play_cases(include_str!("../cases/known-faults.txt"));
}

#[test]
fn examples_of_the_guides_and_demos() {
    play_cases(include_str!("../cases/guides.txt"));
}

#[test]
fn events_of_a_platform_team() {
    play_cases(include_str!("../cases/platform-team.txt"));
}

#[test]
fn situations_of_a_fresh_writer() {
    play_cases(include_str!("../cases/situations.txt"));
}

#[test]
fn changes_to_the_rules_stay_needed() {
    play_cases(include_str!("../cases/rules.txt"));
}

#[test]
fn other_settings_and_obstacles() {
    play_cases(include_str!("../cases/settings.txt"));
}

/// Each release is played on three linked applications, and on one application of three bundles.
#[test]
fn releases_of_the_store_end_as_on_real_pods() {
    let definition = read("../node/applications/store/releases.yaml");
    let lines: Vec<&str> = include_str!("../cases/store.txt").lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), definition.matches("\n- name: ").count());
    let layouts = [
        ("app data data; app app app; app edge edge; needs app data; needs edge app", &["data", "app", "edge"][..]),
        ("app app data app edge", &["app"][..]),
    ];
    for line in lines {
        let (name, edits) = line.split_once(' ').unwrap_or_default();
        assert!(definition.contains(&format!("- name: {name}\n")), "{name}");
        let is_kept = definition.contains(&format!("- name: {name}\n  expect: kept"));
        for (declarations, apps) in layouts {
            let claims = apps.iter().map(|app| match is_kept {
                true => "answers 0".to_owned(),
                false => format!("expect {app} all=first"),
            });
            play_cases(&format!(
                "case {name} as {} applications; cluster canary; cluster later; {declarations}
                 waves all canary select=canary soak=60 rollback > rest rollback; start
                 commit A {}; settle; {}",
                apps.len(),
                edits.trim(),
                claims.collect::<Vec<_>>().join("; "),
            ));
        }
    }
}

#[test]
fn generated_months_keep_the_guarantees() {
    // These have broken a guarantee under earlier wordings of the rules.
    let saved = [
        2_033_887, 2_079_723, 5_023_397, 5_029_272, 5_064_175, 5_064_913, 7_033_838, 7_062_449, 7_062_927, 8_019_688,
        8_019_809, 9_013_784, 10_064_928, 12_050_735, 12_088_517, 13_072_725, 13_095_783, 16_003_065,
    ];
    let generated = (0..sample_or_whole(20, quick_or_full(200, 10_000))).map(|seed| (seed, Options::for_seed(seed)));
    let saved = saved.map(|seed| (seed, Options { variation: None, ..Options::for_seed(seed) }));
    for (seed, options) in generated.chain(saved) {
        let options = Options { checks_engine: true, ..options };
        assert_eq!(month::play(&Month::generate(seed), options).breach, None, "seed {seed}");
    }
}

#[test]
fn saved_months_keep_the_guarantees() -> serde_json::Result<()> {
    let months = month::read_saved(read("../sim/tests/saved-months.jsonl").leak())?;
    assert!(!months.is_empty());
    for (index, month) in months.iter().enumerate().step_by(sample_or_whole(6, 1)) {
        assert_eq!(
            month::play(month, Options { checks_engine: true, ..Options::default() }).breach,
            None,
            "line {}",
            index + 1
        );
    }
    Ok(())
}

#[test]
fn short_histories_keep_the_guarantees() {
    for shape in search::fleets() {
        let outcome = search::search(shape, sample_or_whole(1, quick_or_full(2, 4)), Options::default());
        assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    }
}

#[test]
fn the_comparison_notices_a_rule_that_only_the_engine_follows() {
    for rule in [Rule::Soak, Rule::Reverts, Rule::OneFirst, Rule::Rollbacks] {
        let options = Options { switched_off: Some(rule), checks_engine: true, ..Options::default() };
        let mut breaches = (0..200).filter_map(|seed| month::play(&Month::generate(seed), options).breach);
        assert_eq!(breaches.next().map(|breach| breach.guarantee), Some(Guarantee::Agreement), "{rule:?}");
    }
}

#[test]
fn the_engine_moves_each_cluster_of_a_large_fleet_once_for_each_commit() -> Result<(), Box<dyn std::error::Error>> {
    let mut fleet = Fleet::new(300, 2);
    for _ in 0..2 {
        assert_eq!(fleet.release()?.moves, 600);
        assert!(fleet.is_current());
    }
    Ok(())
}

#[test]
fn the_engine_stops_growing_and_logs_little_for_a_new_cluster() -> Result<(), Box<dyn std::error::Error>> {
    let mut fleet = Fleet::new(20, 1);
    let installation = fleet.release()?;
    let mut size_after = |releases: usize| {
        (0..releases).try_for_each(|_| fleet.release().map(drop))?;
        fleet.snapshot_bytes()
    };
    let (full, later) = (size_after(REMEMBERED + 5)?, size_after(REMEMBERED)?);
    // Larger numbers take a few more bytes.
    assert!(later < full + full / 100, "{full} bytes grew to {later}");
    let join = fleet.join()?;
    assert!(fleet.is_current() && join.moves == 1);
    assert!(join.log_bytes < installation.log_bytes / 20, "{join:?} against {installation:?}");
    Ok(())
}

/// `release-model without` finds these seeds.
#[test]
fn each_rule_is_needed() {
    for rule in Rule::ALL {
        let lines = include_str!("../cases/needed.txt").lines();
        let mut seeds =
            lines.filter_map(|line| line.strip_prefix(&format!("{rule:?} "))?.split(' ').next()?.parse().ok());
        let seed: u64 = seeds.next().unwrap_or_default();
        assert!(month::first_breach_without(*rule, seed..seed + 1).is_some(), "{rule:?}");
        assert_eq!(month::play(&Month::generate(seed), Options::for_seed(seed)).breach, None, "seed {seed}");
    }
}
