//! `drover hub rotate-ca`: replaces the hub's certificate authority, and shows who still depends on the old one.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::ArgGroup;
use hub_core::limits;
use proto_model::time::utc;
use proto_wire::access::rotate_ca_request::Step;
use proto_wire::access::{self as wire, GetCaRotationRequest, RotateCaRequest};
use proto_wire::{Timestamp, unix_millis};
use schemars::JsonSchema;
use serde::Serialize;

use super::intermediate::CaFiles;
use crate::client::{Client, request_id};
use crate::error::Error;
use crate::output::time::{now_unix_millis, parse_duration, relative, rfc3339};
use crate::output::{self, Output, push_line};

#[derive(clap::Args)]
#[command(group = ArgGroup::new("step").args(["overlap", "status", "extend", "finish"]))]
#[command(group = ArgGroup::new("next").args(["ca_cert", "self_signed"]).conflicts_with_all(["status", "extend", "finish"]))]
pub struct Arguments {
    /// How long the old CA stays trusted; at most 365d [default: 30d]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    overlap: Option<Duration>,
    #[command(flatten)]
    ca: CaFiles,
    /// Replace an intermediate CA with a self-signed one
    #[arg(long, conflicts_with = "ca_key")]
    self_signed: bool,
    /// Only show the rotation, and who has not moved to the new CA
    #[arg(long)]
    status: bool,
    /// Let the running overlap end this long from now
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    extend: Option<Duration>,
    /// End the running overlap now
    #[arg(long)]
    finish: bool,
    /// With --finish, cut off the clusters and replicas that have not moved
    #[arg(long, requires = "finish", conflicts_with_all = ["overlap", "status", "extend"])]
    force: bool,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

/// Output of `drover hub rotate-ca`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CaRotation {
    /// "none" before the first rotation, "overlap" while both CAs are trusted, then "finished".
    pub state: &'static str,
    /// The current CA certificate, in PEM.
    pub ca: String,
    /// SHA-256 of that certificate, in hexadecimal.
    pub fingerprint: String,
    /// The name of the CA that issued it, if it is an intermediate.
    pub issuer: Option<String>,
    /// When it expires.
    pub expires: Option<String>,
    /// Whether it expires so soon that it should be replaced now.
    pub expiring: bool,
    /// When the latest rotation started.
    pub started: Option<String>,
    /// When its overlap ends, or ended.
    pub ends: Option<String>,
    /// Clusters that have not connected with a certificate of the current CA, sorted by name.
    pub old_clusters: Vec<String>,
    /// Operators whose recorded certificate is from an older CA, sorted by name.
    pub old_operators: Vec<String>,
    /// Ids of the replicas that have not stored the current CA.
    pub old_replicas: Vec<String>,
    #[serde(skip)]
    ends_unix_millis: u64,
    #[serde(skip)]
    expires_unix_millis: u64,
}

impl From<wire::CaRotation> for CaRotation {
    fn from(rotation: wire::CaRotation) -> Self {
        let millis = |time: Option<Timestamp>| time.as_ref().map_or(0, unix_millis);
        Self {
            state: match (rotation.overlapping, rotation.start_time) {
                (true, _) => "overlap",
                (false, Some(_)) => "finished",
                (false, None) => "none",
            },
            started: rfc3339(millis(rotation.start_time)),
            ends: rfc3339(millis(rotation.end_time)),
            ends_unix_millis: millis(rotation.end_time),
            issuer: Some(rotation.issuer).filter(|issuer| !issuer.is_empty()),
            expires: rfc3339(millis(rotation.expire_time)),
            expires_unix_millis: millis(rotation.expire_time),
            expiring: rotation.expiring,
            ca: rotation.ca,
            fingerprint: rotation.fingerprint,
            old_clusters: rotation.old_clusters,
            old_operators: rotation.old_operators,
            old_replicas: rotation.old_replicas,
        }
    }
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    // Reading first also moves this context to the new CA, before --finish could lock it out.
    let mut rotation = get(&mut client).await?;
    if !arguments.status {
        let intermediate = arguments.ca.read()?;
        let step = match (arguments.finish, arguments.extend) {
            (true, _) => Step::Finish,
            (false, Some(_)) => Step::Extend,
            (false, None) if intermediate.is_some() => Step::StartIntermediate,
            (false, None) if arguments.self_signed && rotation.issuer.is_some() => Step::StartSelfSigned,
            (false, None) => Step::Start,
        };
        let overlap_secs = arguments.overlap.or(arguments.extend).map_or(0, |overlap| overlap.as_secs());
        let request = RotateCaRequest {
            request_id: request_id(),
            reason: arguments.reason,
            step: step.into(),
            // The hub rejects anything this long.
            overlap_seconds: u32::try_from(overlap_secs).unwrap_or(u32::MAX),
            force: arguments.force,
            intermediate,
        };
        let response = client.access_call(async |mut hub| hub.rotate_ca(request.clone()).await).await?;
        rotation = response.rotation.unwrap_or_default().into();
        if let Ok(current) = rotation.fingerprint.parse() {
            client.follow_rotation(current).await;
        }
        if !matches!(step, Step::Extend | Step::Finish) {
            output::write_stderr("Take a new backup: one from before now cannot serve the spokes that have moved.");
        }
    }
    arguments.output.show(&rotation, |display| rotation.text(display.is_wide, now_unix_millis()))?;
    Ok(ExitCode::SUCCESS)
}

async fn get(client: &mut Client) -> Result<CaRotation, Error> {
    let response = client.access_call(async |mut hub| hub.get_ca_rotation(GetCaRotationRequest {}).await).await?;
    Ok(response.rotation.unwrap_or_default().into())
}

/// The lines for `drover hub status`. Empty unless the CA or a rotation needs attention, and if the caller
/// may not read the whole fleet.
pub(super) async fn summary(client: &mut Client) -> String {
    let needs_attention = |ca: &CaRotation| {
        ca.expiring || ca.state == "overlap" || !ca.old_clusters.is_empty() || !ca.old_replicas.is_empty()
    };
    let rotation = get(client).await.ok().filter(needs_attention);
    rotation.map(|rotation| format!("\n{}", rotation.text(false, now_unix_millis()))).unwrap_or_default()
}

impl CaRotation {
    fn text(&self, is_wide: bool, now_unix_millis: u64) -> String {
        let end = format!("{} ({})", utc(self.ends_unix_millis), relative(self.ends_unix_millis, now_unix_millis));
        let (state, steps) = match self.state {
            "overlap" => (format!("running; the old CA is trusted until {end}"), OVERLAP_STEPS),
            "finished" => (format!("finished on {end}"), FINISHED_STEPS),
            _ => ("none so far".to_owned(), FINISHED_STEPS),
        };
        let mut text = String::new();
        push_line(&mut text, &format!("CA rotation: {state}"));
        push_line(&mut text, &format!("Current CA:  sha256:{}", self.fingerprint));
        let expiry =
            format!("{} ({})", utc(self.expires_unix_millis), relative(self.expires_unix_millis, now_unix_millis));
        if let Some(issuer) = &self.issuer {
            push_line(&mut text, &format!("Issued by:   {issuer}"));
            push_line(&mut text, &format!("Expires:     {expiry}"));
        }
        if self.expiring {
            let flags = if self.issuer.is_some() { " --ca-cert FILE --ca-key FILE" } else { "" };
            push_line(&mut text, &format!("warning: the CA expires on {expiry}, and then nobody can connect"));
            push_line(&mut text, &format!("  Replace it with `drover hub rotate-ca{flags}`."));
        }
        let groups =
            [("cluster", &self.old_clusters), ("replica", &self.old_replicas), ("operator", &self.old_operators)];
        for ((noun, names), step) in groups.into_iter().zip(steps).filter(|((_, names), _)| !names.is_empty()) {
            let shown = if is_wide { names.len() } else { names.len().min(limits::CA_NAMES_SHOWN_MAX) };
            let more = if shown < names.len() { ", ... (all: drover hub rotate-ca --status -o wide)" } else { "" };
            let count = output::count(names.len() as u64, noun);
            push_line(&mut text, &format!("{count} on the old CA: {}{more}", names[..shown].join(", ")));
            push_line(&mut text, &format!("  {step}"));
        }
        if self.state == "overlap" && self.old_clusters.is_empty() && self.old_replicas.is_empty() {
            push_line(
                &mut text,
                "All clusters and replicas have moved; end the overlap with `drover hub rotate-ca --finish`.",
            );
        }
        text
    }
}

/// The next step for clusters, replicas and operators.
const OVERLAP_STEPS: [&str; 3] = [
    "A spoke moves by itself when it connects. Upgrade one that stays here although it is connected.",
    "A replica moves by itself when it runs.",
    "A context moves by itself with its next drover command.",
];
const FINISHED_STEPS: [&str; 3] = [
    "Cut off. Restart each spoke with a new token from `drover cluster join-token --cluster NAME`.",
    "Cut off. Replace each with `drover hub remove` and `drover hub add`.",
    "Cut off. Create new contexts with `drover operator create`.",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_an_intermediate_that_is_about_to_expire() {
        let text = |expiring| {
            let (issuer, expire_time) = ("CN=Acme Root".to_owned(), proto_wire::timestamp(61_000));
            CaRotation::from(wire::CaRotation { issuer, expire_time, expiring, ..Default::default() })
                .text(false, 1_000)
        };
        assert!(text(false).ends_with("Issued by:   CN=Acme Root\nExpires:     1970-01-01T00:01:01Z (in 1m)\n"));
        assert!(text(true).contains("warning: the CA expires on 1970-01-01T00:01:01Z (in 1m)"));
        assert!(text(true).contains("rotate-ca --ca-cert FILE --ca-key FILE"));
    }

    #[test]
    fn lists_the_first_clusters_with_the_next_step() {
        let rotation = |overlapping| {
            CaRotation::from(wire::CaRotation {
                overlapping,
                start_time: proto_wire::timestamp(1_000),
                end_time: proto_wire::timestamp(61_000),
                old_clusters: (1..=11).map(|number| format!("c{number}")).collect(),
                ..wire::CaRotation::default()
            })
        };
        let text = rotation(true).text(false, 1_000);
        assert!(text.contains("trusted until 1970-01-01T00:01:01Z (in 1m)"), "{text}");
        assert!(text.contains("11 clusters on the old CA: c1, ") && text.contains("c10, ..."), "{text}");
        let text = rotation(false).text(true, 61_000);
        assert!(text.contains("c10, c11\n  Cut off.") && !text.contains("replica"), "{text}");
    }
}
