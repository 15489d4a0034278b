//! Runs the steps that follow a commit, and prints the status lines that each one changes.

use std::fmt::Write;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use hub_core::inputs::Connectivity;
use hub_core::state::Refused;
use hub_core::state::command::{OperatorAction, RolloutAction};
use hub_delivery::SourceGoals;
use hub_delivery::facts::journal::Ending;
use hub_desired::source::catalog::DurationSpec;
use hub_views::status::{self, BundleView, RolloutView, WaveState, WaveView};

use crate::case::{Commit, ScriptedReport};
use crate::fleet::{NOW, SimulatedFleet};

const MINUTE_MILLIS: u64 = 60_000;

impl SimulatedFleet {
    pub(crate) fn now(&self) -> u64 {
        NOW + self.passed_millis
    }

    /// Scripts the reports that spokes will send for this commit's content.
    pub(crate) fn script_reports(&mut self, commit: &Commit, goals: &SourceGoals) {
        for ((cluster, bundle), text) in &commit.reports {
            let Some(known) = self.fleet.clusters().get(cluster) else { continue };
            let pair = goals.bundles.get(bundle).and_then(|desired| desired.wanted.get(known.number));
            self.replica.scripted.entry((cluster.clone(), bundle.clone())).or_default().push((pair, text.clone()));
        }
    }

    /// Updates the planner's inputs: connectivity, maintenance windows and the time.
    pub(crate) fn update_planner_inputs(&mut self) {
        if !self.has_rollouts {
            return;
        }
        let silent = self.replica.silent.iter().filter_map(|name| self.fleet.clusters().get(name));
        let silent: roaring::RoaringBitmap = silent.map(|known| known.number).collect();
        let liveness = Connectivity {
            disconnected: silent.clone(),
            offline: silent,
            is_impaired: self.replica.is_impaired,
            ..Connectivity::default()
        };
        let minute = (!self.clocks_differ).then(|| self.now() / MINUTE_MILLIS);
        self.proposals.update_inputs(&self.fleet, liveness, Arc::clone(&self.maintenance), minute);
        let _ = self.proposals.poll_timers(&self.fleet, self.now(), self.passed_millis - self.led_since_millis);
        self.replica.planner_inputs = self.proposals.inputs().clone();
    }

    /// Prints the fleet's status, then runs each step and prints what it changed.
    pub(crate) fn steps(&mut self, steps: &[String], out: &mut String) -> anyhow::Result<()> {
        self.show(out);
        for step in steps {
            writeln!(out, "> {step}")?;
            if let Some(bundle) = step.strip_prefix("history ") {
                self.history(bundle, out)?;
                continue;
            }
            self.step(step).with_context(|| format!("step {step:?}"))?;
            match self.settle() {
                Err(error) if error.is::<Refused>() => writeln!(out, "refused: {error}")?,
                settled => settled?,
            }
            self.show(out);
        }
        writeln!(out)?;
        Ok(())
    }

    fn step(&mut self, step: &str) -> anyhow::Result<()> {
        let (text, rest) = step.split_once(' ').unwrap_or((step, ""));
        match text {
            "silent" => {
                ensure!(self.fleet.clusters().contains_key(rest), "no cluster {rest}");
                self.replica.silent.insert(rest.into());
            }
            "reconnect" => ensure!(self.replica.silent.remove(rest), "{rest} is not silent"),
            "reports" => {
                let ((cluster, bundle), text) =
                    ScriptedReport::parse(rest).context("expected CLUSTER BUNDLE SYNC HEALTH MESSAGE")?;
                let known = self.fleet.clusters().get(&cluster).with_context(|| format!("no cluster {cluster}"))?;
                let entry = self.fleet.bundle(&bundle).with_context(|| format!("no bundle {bundle}"))?;
                let pair = entry.running(known.number).and_then(|(_, entries)| entries.pair(known.number));
                self.replica.scripted.entry((cluster, bundle)).or_default().push((pair, text));
            }
            "healthy" => {
                let (cluster, bundle) = rest.split_once(' ').context("no bundle")?;
                let scripted = self.replica.scripted.remove(&(cluster.to_owned(), bundle.to_owned()));
                ensure!(scripted.is_some(), "the bundle is already healthy");
            }
            "deletions" => self.approve(rest)?,
            _ if self.inject_fault(text, rest)? => {}
            _ => match DurationSpec::parse(step) {
                Some(duration) => self.advance_time(duration.secs * 1_000)?,
                None => self.rollout_command(text, rest)?,
            },
        }
        Ok(())
    }

    /// Advances time minute by minute, settling the fleet after each.
    fn advance_time(&mut self, millis: u64) -> anyhow::Result<()> {
        let end = self.passed_millis + millis;
        while self.passed_millis < end {
            self.passed_millis = end.min(self.passed_millis + MINUTE_MILLIS);
            self.settle()?;
        }
        Ok(())
    }

    fn rollout_command(&mut self, text: &str, rest: &str) -> anyhow::Result<()> {
        let (name, argument) = rest.split_once(' ').unwrap_or((rest, ""));
        ensure!(self.fleet.bundle(name).is_some(), "no bundle {name:?}");
        let action = match text {
            "approve" if !argument.is_empty() => {
                let wave = argument.parse::<u32>()?.checked_sub(1).context("waves are numbered from 1")?;
                RolloutAction::Approve { commit: None, wave: Some(wave) }
            }
            "approve" => RolloutAction::Approve { commit: None, wave: None },
            "pause" => RolloutAction::Pause,
            "resume" => RolloutAction::Resume,
            "retry" => {
                RolloutAction::Retry { cluster: Some(argument.to_owned()).filter(|argument| !argument.is_empty()) }
            }
            "skip" => RolloutAction::Skip { cluster: argument.into() },
            "abort" => RolloutAction::Abort,
            "supersede" => RolloutAction::Supersede,
            "expedite" => RolloutAction::Expedite,
            "unpin" => RolloutAction::Unpin,
            "rollback" => RolloutAction::RollBack { to: Some(self.rollout_of(name, argument)?.to_string()) },
            _ => bail!("unknown step"),
        };
        self.operate(OperatorAction::Rollout { bundle: name.to_owned(), goal: None, action })
    }

    /// The number of a commit's rollout. The names of the commits are too short for `rollback --to`.
    fn rollout_of(&self, bundle: &str, commit: &str) -> anyhow::Result<u64> {
        let home = self.fleet.bundle(bundle).and_then(|known| known.spec.home).context("no such bundle")?;
        let mut all = self.fleet.delivery().records[&home.app].rollouts_of(home.stage);
        Ok(all.find(|rollout| rollout.commit == commit).with_context(|| format!("no rollout of {commit}"))?.number)
    }

    /// Prints a bundle's past rollouts, newest first.
    fn history(&self, bundle: &str, out: &mut String) -> anyhow::Result<()> {
        let home = self.fleet.bundle(bundle).and_then(|known| known.spec.home).context("no such bundle")?;
        let minutes = |at: u64| at.saturating_sub(NOW) / MINUTE_MILLIS;
        for entry in self.fleet.delivery().records[&home.app].rollouts_of(home.stage).rev() {
            let Some(ending) = &entry.ending else { continue };
            let direction = if entry.is_rollback() { "back" } else { "forward" };
            let (ending, ended) = (ending_name(ending), minutes(entry.ended_unix_millis));
            write!(out, "rollout {} {direction}: {ending}, moved {}, ended after {ended}m", entry.number, entry.moved)?;
            for wave in &entry.waves {
                write!(out, "; {} after {}m", wave.title, minutes(wave.began_unix_millis))?;
                wave.approvers.iter().try_for_each(|by| write!(out, " by {}", by.name))?;
            }
            for failed in &entry.failed {
                let mut names = self.fleet.clusters().iter().filter(|(_, known)| known.number == failed.cluster);
                write!(out, "; {} failed: {}", names.next().map_or("?", |(name, _)| name), failed.cause)?;
            }
            writeln!(out)?;
        }
        Ok(())
    }

    /// Prints the status lines that are new since the last call.
    fn show(&mut self, out: &mut String) {
        let rollouts = status::rollouts(&self.fleet, &self.replica, &[]);
        let mut now: Vec<String> = rollouts.iter().flat_map(rollout).collect();
        for cluster in status::clusters(&self.fleet, &self.replica, &[], &[]) {
            now.extend(cluster.bundles.iter().map(|bundle| line(&cluster.cluster, bundle)));
        }
        let changed = now.iter().filter(|line| !self.shown.contains(line));
        changed.for_each(|line| {
            out.push_str(line);
            out.push('\n');
        });
        self.shown = now;
    }
}

fn ending_name(ending: &Ending) -> &'static str {
    match ending {
        Ending::Completed => "done",
        Ending::Failed { .. } => "failed",
        Ending::Aborted(_) => "aborted",
        Ending::RolledBack(_) => "rolled back",
        Ending::Superseded(_) => "superseded",
        Ending::Reverted => "reverted",
        Ending::Withdrawn => "withdrawn",
        Ending::Interrupted => "interrupted",
    }
}

fn rollout(view: &RolloutView) -> Vec<String> {
    let (number, text) = (view.number, view.phase.as_str());
    let next = if view.has_queued_goal { "; a newer release is queued" } else { "" };
    let pinned = if view.pinned_by.is_some() { "; pinned" } else { "" };
    let mut lines = vec![format!("{} rollout {number}: {text}{pinned}{next}", view.bundle)];
    lines.extend(view.waves.iter().map(|entry| format!("{} rollout {number}, {}", view.bundle, wave(entry))));
    lines
}

fn wave(view: &WaveView) -> String {
    let state = match view.state {
        WaveState::Pending => "later",
        WaveState::AwaitingApproval => "waiting for approval",
        WaveState::Running => "running",
        WaveState::Soaking => "soaking",
        WaveState::Paused | WaveState::Failed | WaveState::Aborted => "stopped",
        WaveState::Done => "done",
    };
    let mut text = format!("{}: {state}, {} of {} healthy", view.title, view.healthy, view.clusters);
    let counts = [
        (view.in_flight, "updating"),
        (view.failed, "failed"),
        (view.offline, "silent"),
        (view.window_closed, "outside window"),
    ];
    for (count, word) in counts.into_iter().filter(|(count, _)| *count > 0) {
        text.push_str(&format!(", {count} {word}"));
    }
    text
}

fn line(cluster: &str, view: &BundleView) -> String {
    let commit = view.newest_commit.as_deref().map_or_else(|| "nothing".into(), |commit| format!("of {commit}"));
    let state = if view.is_settled() { String::new() } else { format!(", {}, {}", view.sync, view.health) };
    let hold = view.hold.as_ref().map(|hold| format!(", held ({}): {}", hold.kind.as_str(), hold.message));
    format!("in {cluster} {} {commit}{state}{}", view.bundle, hold.unwrap_or_default())
}
