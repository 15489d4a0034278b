//! A plan for people: in a terminal, and as a comment on a pull request.

mod blocks;
mod comment;
mod values;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use proto_model::printable;

use crate::fleet::status::defect_line;
use crate::output::count;
use crate::output::plan::{Change, GuardHold, Object, Plan};
use crate::output::table::{Look, Tone};
pub use comment::markdown;

/// Clusters that are named; the rest are counted. `-o json` has all.
const CLUSTERS_SHOWN: usize = 5;

/// The plan in a terminal. Writing to a text has no way to fail.
#[must_use]
pub fn text(plan: &Plan, look: Look) -> String {
    let paint = |tone: Tone, text: &str| tone.paint(text, look.has_colour).to_string();
    let mut out = String::new();
    for defect in &plan.defects {
        let message = format!("{}: {}", paint(Tone::Bad, "defect"), printable::line(&defect.message));
        out += &(defect_line(&defect.file, defect.line, &message) + "\n");
    }
    for one in &plan.held {
        let _ = writeln!(out, "{} stays as it is: {}", paint(Tone::Heading, &one.bundle), printable::line(&one.why));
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
    for hold in &plan.holds {
        let _ = writeln!(out, "{} {}", paint(Tone::Bad, "guard:"), hold_words(hold));
    }
    for (names, words) in [
        (&plan.clusters_added, "declared now"),
        (&plan.clusters_removed, "no longer declared: what runs there stays until `drover cluster remove`"),
    ] {
        if !names.is_empty() {
            let _ = writeln!(out, "{}: {words}", clusters(names));
        }
    }
    out
}

/// The plan in one line.
#[must_use]
pub fn summary(plan: &Plan) -> String {
    let defects = count(plan.defects.len() as u64, "new defect");
    if plan.changes.is_empty() {
        return format!("nothing would change; {defects}");
    }
    let objects = |change: &str| {
        let of = |one: &Change| one.objects.iter().filter(|one| one.change == change).count();
        plan.changes.iter().map(|one| of(one) * one.clusters.len()).sum::<usize>()
    };
    let bundles: BTreeSet<&String> = plan.changes.iter().map(|one| &one.bundle).collect();
    let names: BTreeSet<&String> = plan.changes.iter().flat_map(|one| &one.clusters).collect();
    let (bundles, clusters) = (count(bundles.len() as u64, "bundle"), count(names.len() as u64, "cluster"));
    let others = [("kept", "to keep"), ("handedOver", "to hand over")];
    let others = others.map(|(change, words)| match objects(change) {
        0 => String::new(),
        some => format!(", {some} {words}"),
    });
    format!(
        "{bundles} in {clusters}: {} to add, {} to change, {} to remove{} (objects, counted in each cluster); {defects}",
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
        // Nothing of it changes.
        "kept" | "handedOver" => (" ", Tone::Plain),
        _ => ("!", Tone::Busy),
    }
}

/// What becomes of an object beside what its sign says.
fn fate(object: &Object) -> String {
    match (&*object.change, &object.other) {
        ("added", Some(other)) => format!(" (taken over from {other})"),
        ("handedOver", Some(other)) => format!(" (goes over to {other})"),
        ("kept", _) => " (stays, owned by nobody)".into(),
        ("removed", _) if object.confirm => " (once somebody says so)".into(),
        _ => String::new(),
    }
}

fn clusters(names: &[String]) -> String {
    let shown = names.iter().take(CLUSTERS_SHOWN).map(String::as_str).collect::<Vec<_>>().join(", ");
    let number = count(names.len() as u64, "cluster");
    match names.len().saturating_sub(CLUSTERS_SHOWN) {
        0 => format!("{number}: {shown}"),
        more => format!("{number}: {shown} and {more} more"),
    }
}

fn hold_words(hold: &GuardHold) -> String {
    let GuardHold { bundle, clusters: names, objects, empties } = hold;
    let all = if *empties { ", all that it has there" } else { "" };
    let (objects, names) = (count(*objects as u64, "object"), clusters(names));
    format!(
        "{bundle} would wait for `drover rollout approve {bundle} --deletions`: {objects} would go{all}, in {names}"
    )
}
