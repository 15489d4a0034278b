//! A plan as markdown that fits in a pull-request comment.

use proto_model::printable;

use super::blocks::{self, Block, Entry};
use super::{clusters, describe_encrypted, describe_hold, sign, summary};
use crate::checkout::promotions;
use crate::output::plan::Plan;
use crate::output::{count, defect_line};

/// GitHub accepts 65,536 characters. The rest is left for text that a CI job adds.
const COMMENT_BYTES_MAX: usize = 60_000;
/// Reserved for the last code fence and the notice that the plan was shortened.
const FOOTER_BYTES: usize = 200;
/// Limits each list above the changes, so that none can push out the others.
const LIST_BYTES_MAX: usize = 7_000;
const LINE_CHARS_MAX: usize = 2_000;
/// Field lines per object, tried in turn until the plan fits.
const DETAIL_LINES: [usize; 4] = [usize::MAX, 40, 5, 0];
const SEE_FULL_PLAN: &str = "Run `drover plan` for the full output.";

/// Formats the plan. A large plan loses field details first, then objects, and removals last.
#[must_use]
pub fn markdown(plan: &Plan) -> String {
    let head = head(plan);
    let room = (COMMENT_BYTES_MAX - FOOTER_BYTES).saturating_sub(head.len());
    let blocks = blocks::fold(&plan.changes);
    let mut entries: Vec<(&Block<'_>, &Entry<'_>)> =
        blocks.iter().flat_map(|block| block.entries.iter().map(move |entry| (block, entry))).collect();
    for lines_max in DETAIL_LINES {
        match changes(&entries, lines_max, room) {
            (body, 0) if lines_max == usize::MAX => return head + &body,
            (body, 0) => return format!("{head}{body}\n**Shortened:** field details omitted. {SEE_FULL_PLAN}\n"),
            _ => {}
        }
    }
    entries.sort_by_key(|(_, entry)| entry.object.change != "removed");
    let (body, omitted) = changes(&entries, 0, room);
    let omitted = count(omitted as u64, "object");
    format!("{head}{body}\n**Shortened:** field details and {omitted} omitted. {SEE_FULL_PLAN}\n")
}

fn head(plan: &Plan) -> String {
    let code = |text: &str| format!("`{}`", line(text).replace('`', "'"));
    let mut out = format!("### Drover plan\n\n{}\n", summary(plan));
    if let Some(live) = &plan.live {
        out += &format!("\n**Live check:** {}\n\n", live.summary());
        out += &list(live.lines().iter().map(|text| format!("- {}\n", code(text))), "more result");
    }
    if !plan.defects.is_empty() {
        out += "\n**Defects**\n\n";
    }
    let defects = plan.defects.iter().map(|defect| defect_line(&defect.file, defect.line, &defect.message));
    out += &list(defects.map(|defect| format!("- {}\n", code(&defect))), "more defect");
    let held = plan
        .held
        .iter()
        .map(|held| format!("\n> **{}** is held and will not change: {}\n", line(&held.bundle), code(&held.reason)));
    let in_clusters = plan.held_clusters.iter().map(|held| {
        format!(
            "\n> **{}** is held in {}: {}\n",
            line(&held.bundle),
            code(&clusters(&held.clusters)),
            code(&held.reason)
        )
    });
    out += &list(Vec::from_iter(held.chain(in_clusters)).into_iter(), "more held bundle");
    let encrypted = describe_encrypted(plan).into_iter().map(|text| format!("\n> **Encrypted:** {}\n", code(&text)));
    out += &list(encrypted, "more encrypted change");
    let crds = plan.shared_crds.iter().map(|crd| format!("\n> **Shared:** {}\n", code(&super::describe_crd(crd))));
    out += &list(crds, "more shared CRD");
    let policies = plan.policies.iter().map(super::describe_policy);
    out += &list(policies.map(|text| format!("\n> **Policy:** {}\n", code(&text))), "more policy change");
    out += &list(plan.notes.iter().map(|note| format!("\n> **Note:** {}\n", code(&note.message))), "more note");
    let stages = plan.promotions.iter().map(promotions::describe);
    out += &list(stages.map(|text| format!("\n> **Promotion:** {text}\n")), "more stage");
    out + &list(
        plan.holds.iter().map(|hold| format!("\n> **Deletion guard:** {}\n", describe_hold(hold))),
        "more guard hold",
    )
}

fn list(items: impl ExactSizeIterator<Item = String>, noun: &str) -> String {
    let (total, mut out) = (items.len(), String::new());
    for (index, item) in items.enumerate() {
        if out.len() + item.len() > LIST_BYTES_MAX {
            return format!("{out}\n… and {}\n", count((total - index) as u64, noun));
        }
        out += &item;
    }
    out
}

/// The entries that fit in `room` bytes, and the number left out.
fn changes(entries: &[(&Block<'_>, &Entry<'_>)], lines_max: usize, room: usize) -> (String, usize) {
    let (mut out, mut omitted) = (String::new(), entries.len());
    let mut open: Option<&Block<'_>> = None;
    for &(block, entry) in entries {
        let mut text = String::new();
        if open.is_none_or(|open| !std::ptr::eq(open, block)) {
            text.extend(open.map(|_| "```\n"));
            text += &format!("\n**{}** in {}\n\n", block.bundle, clusters(&block.clusters));
            text.extend(block.note.as_ref().map(|note| format!("{note}\n\n")));
            text += "```diff\n";
        }
        text += &diff(entry, lines_max);
        if out.len() + text.len() > room {
            break;
        }
        out += &text;
        open = Some(block);
        omitted -= 1;
    }
    out.extend(open.map(|_| "```\n"));
    (out, omitted)
}

fn diff(entry: &Entry<'_>, lines_max: usize) -> String {
    let mut out = format!("{} {}\n", sign(entry.object).0, line(&entry.title));
    for text in entry.lines.iter().take(lines_max) {
        let (sign, rest) = if text.starts_with(['+', '-']) { text.split_at(1) } else { (" ", text.as_str()) };
        out += &format!("{sign}    {}\n", line(rest));
    }
    if (1..entry.lines.len()).contains(&lines_max) {
        out += &format!("     … and {}\n", count((entry.lines.len() - lines_max) as u64, "more line"));
    }
    out
}

/// One line of bounded length that cannot close a code fence.
fn line(text: &str) -> String {
    let mut characters = text.chars();
    let mut kept: String = characters.by_ref().take(LINE_CHARS_MAX).collect();
    kept.extend(characters.next().map(|_| '…'));
    printable::line(&kept).replace("```", "~~~")
}
