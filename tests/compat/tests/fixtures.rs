//! The current code against the fixtures of every release.

mod features;

mod old_text;

use anyhow::Result;
use tests_compat::{
    deployment, for_each_release, interface, kube_ledger, records, replay, serde_names, sweep_releases,
};

#[test]
fn logs_replay_to_the_released_state_digests() -> Result<()> {
    sweep_releases(replay::check)
}

#[test]
fn records_keep_their_bytes_and_digests() -> Result<()> {
    for_each_release(records::check)
}

#[test]
fn a_stopped_fleet_resumes_unchanged_and_its_backup_restores() -> Result<()> {
    sweep_releases(deployment::check)
}

#[test]
#[ignore = "needs an API server"]
fn the_ledger_loads_from_secrets_and_the_volume() -> Result<()> {
    for_each_release(kube_ledger::check)
}

#[test]
fn serialized_names_are_kept() -> Result<()> {
    serde_names::check()
}

#[test]
fn commands_and_flags_are_kept() -> Result<()> {
    interface::check_flags()
}

#[test]
#[ignore = "needs buf"]
fn protobuf_has_no_breaking_change() -> Result<()> {
    for_each_release(interface::check_protobuf)
}

#[test]
#[ignore = "needs buf"]
fn protobuf_passes_buf_lint() -> Result<()> {
    interface::lint_protobuf()
}

#[test]
fn enum_values_are_kept() -> Result<()> {
    interface::check_enum_values()
}

#[test]
fn a_type_may_be_renamed_or_extended_but_its_members_may_not_change() {
    let broken =
        |current: [&str; 2]| serde_names::unmatched(vec!["c A x y", "c B x"], current.map(String::from).into());
    assert!(broken(["c Renamed x new y", "c B x"]).is_empty());
    assert!(serde_names::unmatched(vec!["c Empty [] "], vec!["c Empty [] new".into()]).is_empty());
    assert!(broken(["other A x y", "c B x"]).is_empty());
    assert_eq!(broken(["other Renamed x y", "c B x"]), ["c A x y"]);
    assert_eq!(broken(["c A y x", "c B x"]), ["c A x y"]);
    assert_eq!(broken(["c A x y", "c B renamed"]), ["c B x"]);
}
