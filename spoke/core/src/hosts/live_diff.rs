//! Answers `drover diff` with a run in check mode.
//!
//! Such a run can take longer than the hub waits. The request is then answered with [`Answer::DiffPending`], the run goes on, and its
//! result is kept for the next request.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::ansible;
use proto_model::live_diff::{BundleDiff, Change, FieldDiff, MASK, ObjectDiff};
use proto_model::printable::truncate;
use proto_model::query::Answer;
use serde_json::Value as Json;

use super::mask::Mask;
use super::outcome::{Interpreter, Outcome};
use crate::context::Context;
use crate::limits;
use crate::port::playbook::{PlaybookOutput, TaskChange};

#[derive(Default)]
pub(super) struct LiveDiffs {
    /// Bundles whose diff is queued or running.
    wanted: BTreeSet<String>,
    request: Option<Request>,
    /// Each with the time at which it is out of date.
    results: BTreeMap<String, (Result<BundleDiff, String>, u64)>,
}

struct Request {
    id: u64,
    bundle: String,
    deadline: u64,
}

impl LiveDiffs {
    pub(super) fn is_wanted(&self, bundle: &str) -> bool {
        self.wanted.contains(bundle)
    }

    pub(super) fn on_request(&mut self, id: u64, bundle: String, now: u64) {
        self.results.retain(|_, (_, expires_at)| *expires_at > now);
        if !self.results.contains_key(&bundle) {
            self.wanted.insert(bundle.clone());
        }
        self.request = Some(Request { id, bundle, deadline: now + limits::LIVE_DIFF_MILLIS_MAX });
    }

    pub(super) fn on_result(&mut self, bundle: &str, result: Result<BundleDiff, String>, now: u64) {
        self.wanted.remove(bundle);
        self.results.insert(bundle.to_owned(), (result, now + limits::ANSIBLE_DIFF_KEPT_MILLIS));
    }

    /// Drops a kept result, because the bundle or its hosts are changing.
    pub(super) fn invalidate(&mut self, bundle: &str) {
        self.results.remove(bundle);
    }

    pub(super) fn cancel(&mut self) {
        self.request = None;
        self.wanted.clear();
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.request.as_ref().map(|request| request.deadline)
    }

    pub(super) fn respond_if_due(&mut self, cx: &mut Context) {
        let is_due = |request: &mut Request| self.results.contains_key(&request.bundle) || request.deadline <= cx.now();
        let Some(Request { id, bundle, .. }) = self.request.take_if(is_due) else { return };
        cx.answer(
            id,
            self.results.remove(&bundle).map_or(Ok(Answer::DiffPending), |(result, _)| result.map(Answer::Diff)),
        );
    }
}

/// Adds each host of a run to `diff`.
pub(super) fn compare(mut diff: BundleDiff, output: &PlaybookOutput, run: &Interpreter) -> Result<BundleDiff, String> {
    let Outcome { mut result, mut unreached, .. } = run.outcome(output);
    if let Some(error) = result.error {
        return Err(error.message);
    }
    let mut bytes = 0;
    for (name, host) in &output.hosts {
        let fields: Vec<_> = host.changes.iter().map(|change| field(change, &run.mask)).collect();
        let changed = (!fields.is_empty()).then_some(Change::Fields { fields, more: host.changes_more });
        let failure = result.hosts.remove(name).and_then(|host| host.failure);
        let failure = failure.map(|failure| failure.message).or_else(|| unreached.remove(name));
        // A task often fails in check mode because an earlier one did not make its change, so a host can have both.
        let changes: Vec<_> = changed.into_iter().chain(failure.map(Change::Unknown)).collect();
        let objects: Vec<_> =
            changes.into_iter().map(|change| ObjectDiff { object: ansible::host(name), change }).collect();
        let size: usize = objects.iter().map(ObjectDiff::bytes).sum();
        let is_full = bytes + size > limits::LIVE_DIFF_BYTES_MAX
            || diff.objects.len() + objects.len() > limits::LIVE_DIFF_OBJECTS_MAX;
        if host.changed == 0 && objects.is_empty() {
            diff.unchanged += 1;
        } else if is_full || objects.is_empty() {
            diff.skipped += 1;
        } else {
            bytes += size;
            diff.objects.extend(objects);
        }
    }
    Ok(diff)
}

fn field(TaskChange { task, path, before, after }: &TaskChange, mask: &Mask) -> FieldDiff {
    let value = |text: &str| {
        (!text.is_empty()).then(|| truncate(Json::from(text).to_string(), limits::LIVE_DIFF_VALUE_BYTES_MAX))
    };
    // Lines that a secret replaces probably hold its previous value, which the mask does not know.
    let live = if !before.is_empty() && mask.is_in(after) { MASK.to_owned() } else { mask.apply(before) };
    let bound = if before.is_empty() && after.is_empty() {
        "(changed; the task shows no diff)".into()
    } else {
        mask.apply(after)
    };
    let pointer = if path.is_empty() { mask.apply(task) } else { mask.apply(&format!("{task}: {path}")) };
    FieldDiff {
        pointer: truncate(pointer, limits::LIVE_DIFF_VALUE_BYTES_MAX),
        live: value(&live),
        bound: value(&bound),
    }
}
