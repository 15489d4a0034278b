//! Formats a plan for a terminal or a pull request comment.

mod blocks;
mod comment;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use proto_model::printable;

use super::promotions;
use crate::output::live_plan::{LivePlan, LiveResult};
use crate::output::plan::{Change, GuardHold, Object, Plan, PolicyChange, SharedCrd};
use crate::output::table::{DisplayOptions, Tone};
use crate::output::{count, defect_line};
pub use comment::markdown;

/// Further clusters are only counted. `-o json` lists all of them.
const CLUSTERS_SHOWN: usize = 5;

/// Formats the plan for a terminal.
#[must_use]
pub fn text(plan: &Plan, display: DisplayOptions) -> String {
    let paint = |tone: Tone, text: &str| tone.paint(text, display.has_colour).to_string();
    let mut out = String::new();
    for defect in plan.defects.iter().chain(&plan.notes) {
        let label = if defect.note { paint(Tone::Faint, "note") } else { paint(Tone::Bad, "defect") };
        let message = format!("{label}: {}", printable::line(&defect.message));
        out += &(defect_line(&defect.file, defect.line, &message) + "\n");
    }
    for held in &plan.held {
        let _ = writeln!(
            out,
            "{} is held and will not change: {}",
            paint(Tone::Heading, &held.bundle),
            printable::line(&held.reason)
        );
    }
    for held in &plan.held_clusters {
        let (bundle, reason) = (paint(Tone::Heading, &held.bundle), printable::line(&held.reason));
        let _ = writeln!(out, "{bundle} is held in {} ({reason})", clusters(&held.clusters));
    }
    for block in blocks::fold(&plan.changes) {
        let _ = writeln!(out, "{} in {}", paint(Tone::Heading, block.bundle), clusters(&block.clusters));
        if let Some(note) = &block.note {
            let _ = writeln!(out, "  {}", paint(Tone::Faint, note));
        }
        for entry in block.entries {
            let (sign, tone) = sign(entry.object);
            let _ = writeln!(out, "  {} {}", paint(tone, sign), printable::line(&entry.title));
            for line in entry.lines {
                let tone = match line.chars().next() {
                    Some('+') => Tone::Good,
                    Some('-') => Tone::Bad,
                    _ => Tone::Plain,
                };
                let _ = writeln!(out, "      {}", paint(tone, &line));
            }
        }
    }
    for line in describe_encrypted(plan) {
        let _ = writeln!(out, "{} {}", paint(Tone::Busy, "encrypted:"), printable::line(&line));
    }
    for crd in &plan.shared_crds {
        let _ = writeln!(out, "{} {}", paint(Tone::Busy, "shared:"), printable::line(&describe_crd(crd)));
    }
    for promotion in &plan.promotions {
        let _ = writeln!(out, "{} {}", paint(Tone::Busy, "promotion:"), promotions::describe(promotion));
    }
    for name in &plan.freezes {
        let _ = writeln!(out, "{} {name} differs; `drover simulate` shows its effect", paint(Tone::Busy, "freeze:"));
    }
    for change in &plan.policies {
        let _ = writeln!(out, "{} {}", paint(Tone::Busy, "policy:"), describe_policy(change));
    }
    for hold in &plan.holds {
        let _ = writeln!(out, "{} {}", paint(Tone::Bad, "guard:"), describe_hold(hold));
    }
    for (names, label) in [
        (&plan.clusters_added, "newly declared"),
        (
            &plan.clusters_removed,
            "no longer declared; workloads keep running, and the hub keeps the cluster until `drover cluster remove`",
        ),
    ] {
        if !names.is_empty() {
            let _ = writeln!(out, "{}: {label}", clusters(names));
        }
    }
    out + &plan.live.as_ref().map(|live| live_text(live, display)).unwrap_or_default()
}

fn live_text(live: &LivePlan, display: DisplayOptions) -> String {
    let tone = match live.result {
        LiveResult::Failed | LiveResult::Unchecked => Tone::Bad,
        LiveResult::Partial | LiveResult::Empty => Tone::Busy,
        LiveResult::Passed => Tone::Good,
    };
    let title = format!("{} {}\n", tone.paint("live check:", display.has_colour), live.summary());
    live.lines().iter().fold(title, |text, line| text + "  " + &printable::line(line) + "\n")
}

/// Summarizes the plan in one line.
#[must_use]
pub fn summary(plan: &Plan) -> String {
    let mut defects = count(plan.defects.len() as u64, "new defect");
    if !plan.policies.is_empty() {
        let bundles: usize = plan.policies.iter().map(|change| change.bundles.len()).sum();
        defects = format!("the rollout policy of {} changes; {defects}", count(bundles as u64, "bundle"));
    }
    if !plan.freezes.is_empty() {
        defects = format!("{} to add, change or remove; {defects}", count(plan.freezes.len() as u64, "freeze"));
    }
    if plan.changes.is_empty() && plan.encrypted_values.is_empty() {
        let changes_gates = !plan.freezes.is_empty() || !plan.policies.is_empty();
        return if changes_gates { defects } else { format!("no changes; {defects}") };
    }
    if plan.changes.is_empty() {
        return format!("{} to change; {defects}", count(plan.encrypted_values.len() as u64, "encrypted value"));
    }
    let objects = |kind: &str| {
        let per_cluster = |change: &Change| change.objects.iter().filter(|object| object.change == kind).count();
        plan.changes.iter().map(|change| per_cluster(change) * change.clusters.len()).sum::<usize>()
    };
    let bundles: BTreeSet<&String> = plan.changes.iter().map(|change| &change.bundle).collect();
    let names: BTreeSet<&String> = plan.changes.iter().flat_map(|change| &change.clusters).collect();
    let (bundles, clusters) = (count(bundles.len() as u64, "bundle"), count(names.len() as u64, "cluster"));
    let others = [("kept", "to keep"), ("handedOver", "to transfer")];
    let others = others.map(|(change, label)| match objects(change) {
        0 => String::new(),
        some => format!(", {some} {label}"),
    });
    format!(
        "{bundles} in {clusters}: {} to add, {} to change, {} to remove{} (objects, counted per cluster); \
         {defects}",
        objects("added"),
        objects("changed"),
        objects("removed"),
        others.concat()
    )
}

fn sign(object: &Object) -> (&'static str, Tone) {
    match &*object.change {
        "added" => ("+", Tone::Good),
        "removed" => ("-", Tone::Bad),
        // The object itself does not change.
        "kept" | "handedOver" => (" ", Tone::Plain),
        _ => ("!", Tone::Busy),
    }
}

/// The suffix that explains a transfer, an orphaned object, a restart or a deletion that needs approval.
fn change_note(object: &Object) -> String {
    match (&*object.change, &object.other) {
        ("added", Some(other)) => format!(" (transferred from {other})"),
        ("handedOver", Some(other)) => format!(" (transferred to {other})"),
        _ if object.restarts => " (restarts its Pods)".into(),
        ("kept", _) => " (kept, no longer managed)".into(),
        ("removed", _) if object.confirm => " (deleted only after approval)".into(),
        _ => String::new(),
    }
}

fn clusters(names: &[String]) -> String {
    some_of(names, "cluster")
}

fn some_of(names: &[String], noun: &str) -> String {
    let shown = names.iter().take(CLUSTERS_SHOWN).map(String::as_str).collect::<Vec<_>>().join(", ");
    let number = count(names.len() as u64, noun);
    match names.len().saturating_sub(CLUSTERS_SHOWN) {
        0 => format!("{number}: {shown}"),
        more => format!("{number}: {shown} and {more} more"),
    }
}

/// One line for each bundle, file and kind of change.
fn describe_encrypted(plan: &Plan) -> Vec<String> {
    let mut groups: BTreeMap<(&str, &str, &str), Vec<&str>> = BTreeMap::new();
    for value in &plan.encrypted_values {
        groups.entry((&value.bundle, &value.file, &value.change)).or_default().push(&value.path);
    }
    let describe = |((bundle, file, change), paths): ((&str, &str, &str), Vec<&str>)| {
        let change = if change == "reencrypted" { "changed or only re-encrypted" } else { change };
        let values = if paths == ["/"] { "content".to_owned() } else { paths.join(", ") };
        format!("{file} of {bundle}: {change}: {values}")
    };
    groups.into_iter().map(describe).collect()
}

fn describe_policy(change: &PolicyChange) -> String {
    let bundles = some_of(&change.bundles, "bundle");
    match (&change.before, &change.after) {
        (Some(before), None) => format!("the waves and approvals of {before} no longer apply to {bundles}"),
        (Some(before), Some(after)) if before == after => format!("{after} changes, for {bundles}"),
        (Some(before), Some(after)) => format!("{after} replaces {before}, for {bundles}"),
        (None, after) => format!("{} now applies to {bundles}", after.as_deref().unwrap_or_default()),
    }
}

fn describe_crd(crd: &SharedCrd) -> String {
    if crd.clusters.is_empty() { crd.message.clone() } else { format!("{} ({})", crd.message, clusters(&crd.clusters)) }
}

fn describe_hold(hold: &GuardHold) -> String {
    let GuardHold { bundle, clusters: names, objects, empties, limits } = hold;
    let loss = match *objects as u64 {
        0 => "remove CRD fields".to_owned(),
        objects if *empties => format!("delete {} (all of its objects)", count(objects, "object")),
        objects => format!("delete {}", count(objects, "object")),
    };
    let (names, limits) = (clusters(names), limits.join("; "));
    format!("{bundle} would {loss} in {names}; {limits}; this needs `drover rollout approve {bundle} --deletions`")
}
