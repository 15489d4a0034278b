//! `drover hub status`, `add` and `remove`: lists and changes the hub's replicas.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hub_core::limits::CLOCK_SKEW_SECS_MAX;
use hub_desired::feature::LEVEL;
use proto_model::time::{format_duration, utc};
use proto_wire::control::execute_request::Command;
use proto_wire::control::{AddReplica, RemoveReplica};
use proto_wire::status::ListReplicasRequest;

use crate::client::Client;
use crate::output::record::{Blocker, Replica, Replicas};
use crate::output::table::{Cell, Table, Tone};
use crate::output::time::parse_duration;
use crate::output::{self, Format, Output, document};
use crate::programs::Program;

#[derive(clap::Args)]
pub struct Status {
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args)]
pub struct Add {
    /// How long the token is valid
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    ttl: Duration,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args)]
pub struct Remove {
    /// Replica id, as shown by `drover hub status`
    #[arg(value_name = "REPLICA", value_parser = parse_id)]
    replica: u64,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

fn parse_id(text: &str) -> Result<u64> {
    u64::from_str_radix(text, 16)
        .context("expected a replica id of 16 hexadecimal digits, as shown by `drover hub status`")
}

/// Lists the replicas. Exits 1 if one is unreachable, stalled, skewed or older or cannot become a voter, or the hub cannot deploy.
pub async fn status(mut client: Client, arguments: Status) -> Result<ExitCode> {
    let response = client
        .status_call(async |mut hub| {
            hub.list_replicas(ListReplicasRequest { check_learners: true, ..Default::default() }).await
        })
        .await?;
    let replicas: Vec<Replica> = response.replicas.into_iter().map(Replica::from).collect();
    let has_leader = replicas.iter().any(|replica| replica.role == "leader");
    let explained = response.blockers.iter().filter_map(|blocker| blocker.unreachable_replica);
    let explained = Vec::from_iter(explained.map(|id| format!("{id:016x}")));
    let blockers: Vec<Blocker> = response.blockers.into_iter().map(Blocker::from).collect();
    let older = describe_older(&replicas);
    let is_healthy = has_leader
        && older.is_none()
        && !blockers.iter().any(|blocker| blocker.fault)
        && replicas.iter().all(|replica| replica.reachable && !replica.faulty && replica.not_voting_reason.is_none());
    let last_backup = response.backup_time.as_ref().map(|time| utc(proto_wire::unix_millis(time)));
    let backup = format!(
        "\nLast backup: {}\n",
        last_backup.as_deref().unwrap_or("none recorded; run `drover hub backup FILE --age-recipient KEY`")
    );
    let mut notes = String::new();
    for blocker in &blockers {
        notes.push('\n');
        output::push_line(&mut notes, &format!("Needs action: {}", blocker.message));
    }
    let unexplained = replicas.iter().filter(|replica| replica.reachable || !explained.contains(&replica.replica));
    notes.extend(unexplained.flat_map(|replica| describe(replica, has_leader && older.is_none())));
    notes.extend(older.into_iter().chain([backup]));
    let document = Replicas { applied_index: response.applied_index, replicas, last_backup, blockers };
    let is_text = matches!(arguments.output.format, Format::Table | Format::Wide);
    let rotation = if is_text && has_leader { super::rotate_ca::summary(&mut client).await } else { String::new() };
    arguments.output.show(&document, |display| table(&document.replicas).text(display) + &notes + &rotation)?;
    Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Without a leader, the replica that answered may be the one that is cut off. An older one cannot reach upgraded ones.
fn describe(replica: &Replica, is_view_reliable: bool) -> impl Iterator<Item = String> {
    let unreachable = (is_view_reliable && !replica.reachable).then(|| {
        format!(
            "does not answer; start it or check the network to it, or if its data is lost, run `drover hub remove {}`",
            replica.replica
        )
    });
    let not_voting = replica.not_voting_reason.as_ref().map(|reason| format!("does not vote: {reason}"));
    let not_ready = replica.not_ready_reason.as_ref().map(|reason| format!("is not ready: {reason}"));
    let skewed = replica.clock_skew_secs.filter(|secs| secs.unsigned_abs() >= CLOCK_SKEW_SECS_MAX).map(|secs| {
        format!("has a clock that is off by {}, so maintenance windows are closed; check NTP", signed(secs))
    });
    not_voting
        .or(not_ready)
        .or(unreachable)
        .into_iter()
        .chain(skewed)
        .map(|text| format!("\nReplica {} {text}\n", replica.replica))
}

fn signed(secs: i64) -> String {
    let sign = match secs {
        ..0 => "-",
        0 => "",
        1.. => "+",
    };
    format!("{sign}{}", format_duration(secs.unsigned_abs()))
}

fn describe_older(replicas: &[Replica]) -> Option<String> {
    let is_older = |replica: &Replica| replica.reachable && replica.level.is_none_or(|level| level < LEVEL);
    replicas.iter().any(is_older).then(|| {
        format!(
            "\nThe hub is not fully upgraded to this program's version, {} (fleet level {LEVEL}). Upgrade all replicas \
             before the spokes. An upgraded replica shows as unreachable until a majority is upgraded; see docs/upgrading.md\n",
            env!("CARGO_PKG_VERSION")
        )
    })
}

#[must_use]
pub fn table(replicas: &[Replica]) -> Table {
    let newest = replicas.iter().filter_map(|replica| replica.applied_index).max().unwrap_or_default();
    let mut table =
        Table::new(&["REPLICA", "ROLE", "REACHABLE", "INDEX", "LAG", "CLUSTERS", "ADDRESS", "LEVEL", "READY", "SKEW"]);
    for replica in replicas {
        let (reachable, tone) = if replica.reachable { ("yes", Tone::Good) } else { ("no", Tone::Bad) };
        let entry = replica.applied_index.map(|entry| entry.to_string());
        let lag = replica.applied_index.map(|entry| (newest - entry).to_string());
        table.push(vec![
            Cell::from(&replica.replica),
            Cell::new(&replica.role, if replica.role == "learner" { Tone::Busy } else { Tone::Plain }),
            Cell::new(reachable, tone),
            Cell::or_dash(entry.as_deref()),
            Cell::or_dash(lag.as_deref()),
            Cell::from(replica.clusters.to_string()),
            Cell::or_dash(replica.address.as_deref()),
            Cell::or_dash(replica.level.map(|level| level.to_string()).as_deref()),
            match replica.ready {
                Some(true) => Cell::new("yes", Tone::Good),
                Some(false) => Cell::new("no", if replica.faulty { Tone::Bad } else { Tone::Busy }),
                None => Cell::or_dash(None),
            },
            Cell::or_dash(replica.clock_skew_secs.map(signed).as_deref()),
        ]);
    }
    table
}

/// Creates a replica token and prints it to stdout. Usage instructions go to stderr.
pub async fn add(mut client: Client, arguments: Add) -> Result<ExitCode> {
    let command = AddReplica { ttl_secs: arguments.ttl.as_secs() };
    let response = client.execute(Command::AddReplica(command), &arguments.reason).await?;
    let document = document::ReplicaToken { applied_index: response.applied_index, token: response.token };
    arguments.output.show(&document, |_| format!("{}\n", document.token))?;
    let name = Program::Hub.name();
    output::write_stderr(&format!(
        "The token is shown only once and gives access to the hub's private keys, so keep it secret. On the new \
         machine, run:\n  \
         {name} join --dir DIR --advertise HOST:PORT --token TOKEN\n  \
         {name} run --dir DIR --listen ADDRESS:PORT  # plus the arguments that the other replicas use"
    ));
    Ok(ExitCode::SUCCESS)
}

pub async fn remove(mut client: Client, arguments: Remove) -> Result<ExitCode> {
    let command = RemoveReplica { replica: arguments.replica };
    let response = client.execute(Command::RemoveReplica(command), &arguments.reason).await?;
    arguments.output.show_result(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn says_when_a_reachable_replica_is_older() {
        let is_noted = |reachable, level| {
            let replica = proto_wire::status::Replica { reachable, level, ..Default::default() };
            describe_older(&[replica.into()]).is_some()
        };
        assert!(is_noted(true, LEVEL - 1) && is_noted(true, 0));
        assert!(!is_noted(true, LEVEL) && !is_noted(true, LEVEL + 1) && !is_noted(false, 0));
    }
}
