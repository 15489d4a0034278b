//! What happens after a commit, step by step, and what each step changes of what people see.

use std::fmt::Write;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use hub_core::desired::publish::Head;
use hub_core::leader::liveness::Heard;
use hub_core::source::catalog::Span;
use hub_core::state::Refused;
use hub_core::state::command::{Deed, Order};
use hub_core::state::rollout::Stand;
use hub_core::status::{self, BundleView, RolloutView, WaveView};

use crate::case::{Commit, Word};
use crate::fleet::{Follower, NOW};

const MINUTE_MILLIS: u64 = 60_000;

impl Follower {
    /// Milliseconds since 1970.
    pub(crate) fn now(&self) -> u64 {
        NOW + self.passed_millis
    }

    /// What spokes will say of what a commit brings them.
    pub(crate) fn expect(&mut self, commit: &Commit, head: &Head) {
        for ((cluster, bundle), word) in &commit.said {
            let Some(known) = self.fleet.clusters.get(cluster) else { continue };
            let goal = head.bundles.get(bundle).into_iter().flat_map(|wanted| &wanted.goal);
            let pair = goal.into_iter().find(|(_, clusters)| clusters.contains(known.number)).map(|(pair, _)| *pair);
            self.desk.said.entry((cluster.clone(), bundle.clone())).or_default().push((pair, word.clone()));
        }
    }

    /// What the leader sees beside the log.
    pub(crate) fn look_around(&mut self) {
        if !self.is_paced {
            return;
        }
        let silent = self.desk.silent.iter().filter_map(|name| self.fleet.clusters.get(name));
        let silent: roaring::RoaringBitmap = silent.map(|known| known.number).collect();
        let heard = Heard { away: silent.clone(), silent, is_impaired: self.desk.is_impaired, ..Heard::default() };
        let minute = (!self.clocks_differ).then(|| self.now() / MINUTE_MILLIS);
        self.waiting.look_around(&self.fleet, heard, Arc::clone(&self.maintenance), minute);
        let _ = self.waiting.mind_clocks(&self.fleet, self.now(), self.passed_millis - self.led_since_millis);
        self.desk.around = self.waiting.around().clone();
    }

    /// Shows how the fleet stands, and what each step changes of that.
    ///
    /// # Errors
    /// A step that is none.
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
        let (word, rest) = step.split_once(' ').unwrap_or((step, ""));
        match word {
            "silent" => {
                ensure!(self.fleet.clusters.contains_key(rest), "no cluster {rest}");
                self.desk.silent.insert(rest.into());
            }
            "back" => ensure!(self.desk.silent.remove(rest), "{rest} is not silent"),
            "says" => {
                let ((cluster, bundle), word) = Word::parse(rest).context("not what spokes say")?;
                let known = self.fleet.clusters.get(&cluster).with_context(|| format!("no cluster {cluster}"))?;
                let one = self.fleet.bundles.get(&bundle).with_context(|| format!("no bundle {bundle}"))?;
                let on = self.fleet.assigned(one, known.number);
                self.desk.said.entry((cluster, bundle)).or_default().push((on, word));
            }
            "well" => {
                let (cluster, bundle) = rest.split_once(' ').context("no bundle")?;
                let said = self.desk.said.remove(&(cluster.to_owned(), bundle.to_owned()));
                ensure!(said.is_some(), "it is well");
            }
            "deletions" => self.approve(rest)?,
            _ if self.befall(word, rest)? => {}
            _ => match Span::parse(step) {
                Some(span) => self.pass(span.secs * 1_000)?,
                None => self.steer(word, rest)?,
            },
        }
        Ok(())
    }

    /// Time goes by, minute by minute, and things happen when they are due.
    fn pass(&mut self, millis: u64) -> anyhow::Result<()> {
        let end = self.passed_millis + millis;
        while self.passed_millis < end {
            self.passed_millis = end.min(self.passed_millis + MINUTE_MILLIS);
            self.settle()?;
        }
        Ok(())
    }

    fn steer(&mut self, word: &str, rest: &str) -> anyhow::Result<()> {
        let (name, what) = rest.split_once(' ').unwrap_or((rest, ""));
        let bundle = self.fleet.bundles.get(name).with_context(|| format!("no bundle {name:?}"))?;
        let order = match word {
            "approve" if !what.is_empty() => {
                Order::Approve { wave: what.parse::<u32>()?.checked_sub(1).context("from 1")? }
            }
            "approve" => {
                let views = status::rollouts(&self.fleet, &self.desk, &[name.to_owned()]);
                let mut waves = views.iter().flat_map(|view| &view.waves);
                Order::Approve { wave: waves.find(|wave| wave.stand == Stand::Approval).context("nothing waits")?.wave }
            }
            "pause" => Order::Pause,
            "resume" => Order::Resume,
            "retry" => Order::Retry { cluster: Some(what.to_owned()).filter(|what| !what.is_empty()) },
            "skip" => Order::Skip { cluster: what.into() },
            "abort" => Order::Abort,
            "supersede" => Order::Supersede,
            "expedite" => Order::Expedite,
            "unpin" => Order::Unpin,
            "rollback" => {
                let release = bundle.releases.iter().rev().find(|release| release.commit == what);
                Order::RollBack { to: release.with_context(|| format!("no release of {what}"))?.release }
            }
            _ => bail!("unknown step"),
        };
        let goal = self.fleet.subject(bundle, &order);
        self.operate(Deed::Rollout { bundle: name.to_owned(), goal, order })
    }

    /// Writes what is remembered of rollouts, newest first.
    fn history(&self, bundle: &str, out: &mut String) -> anyhow::Result<()> {
        let found = status::rollouts(&self.fleet, &self.desk, &[bundle.to_owned()]);
        let past = &found.first().with_context(|| format!("{bundle} has no rollout"))?.past;
        for one in past.iter().rev() {
            let (way, minutes) =
                (if one.is_back { "back" } else { "on" }, |at: u64| at.saturating_sub(NOW) / MINUTE_MILLIS);
            write!(
                out,
                "rollout {} {way}: {}, moved {}, ended after {}m",
                one.number,
                status::last_word(&one.state),
                one.moved,
                minutes(one.ended_unix_millis)
            )?;
            for wave in &one.waves {
                write!(out, "; {} after {}m", wave.title, minutes(wave.began_unix_millis))?;
                if let Some(by) = &wave.approved {
                    write!(out, " by {}", by.who)?;
                }
            }
            let failed = one.failed.iter().map(|one| format!("; {} failed: {}", one.0, one.why()));
            writeln!(out, "{}", failed.collect::<String>())?;
        }
        Ok(())
    }

    /// Writes what people see now and did not see before.
    fn show(&mut self, out: &mut String) {
        let rollouts = status::rollouts(&self.fleet, &self.desk, &[]);
        let mut now: Vec<String> = rollouts.iter().flat_map(rollout).collect();
        for cluster in status::clusters(&self.fleet, &self.desk, &[], &[]) {
            now.extend(cluster.bundles.iter().map(|bundle| line(&cluster.cluster, bundle)));
        }
        let news = now.iter().filter(|line| !self.shown.contains(line));
        news.for_each(|line| {
            out.push_str(line);
            out.push('\n');
        });
        self.shown = now;
    }
}

fn rollout(view: &RolloutView) -> Vec<String> {
    let (number, word) = (view.rollout.number, status::word(&view.rollout.state));
    let next = if view.has_next { "; something newer waits" } else { "" };
    let pinned = if view.pinned.is_some() { "; pinned" } else { "" };
    let mut lines = vec![format!("{} rollout {number}: {word}{pinned}{next}", view.bundle)];
    lines.extend(view.waves.iter().map(|one| format!("{} rollout {number}, {}", view.bundle, wave(one))));
    lines
}

fn wave(view: &WaveView) -> String {
    let stand = match view.stand {
        Stand::Later => "later",
        Stand::Approval => "waits for a word",
        Stand::UnderWay => "under way",
        Stand::Soaks(_) => "soaks",
        Stand::Stopped => "stopped",
        Stand::Done => "done",
    };
    let mut text = format!("{}: {stand}, {} of {} well", view.title, view.well, view.clusters);
    let counts = [(view.under_way, "under way"), (view.failed, "failed"), (view.silent, "silent"), (view.shut, "shut")];
    for (count, word) in counts.into_iter().filter(|(count, _)| *count > 0) {
        text.push_str(&format!(", {count} {word}"));
    }
    text
}

fn line(cluster: &str, view: &BundleView) -> String {
    let commit = view.commit.as_deref().map_or_else(|| "nothing".into(), |commit| format!("of {commit}"));
    let state = if view.is_settled() { String::new() } else { format!(", {}, {}", view.sync, view.health) };
    let hold = view.hold.as_ref().map(|hold| format!(", held ({}): {}", hold.kind.as_str(), hold.message));
    format!("in {cluster} {} {commit}{state}{}", view.bundle, hold.unwrap_or_default())
}
