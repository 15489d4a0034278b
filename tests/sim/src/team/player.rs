//! Carries out a team's actions in a simulated world.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::{Action, CLUSTERS, Edit, advice, first_tree};
use crate::guarantees::command::{Command, Verb};
use crate::guarantees::event::{Event, RolloutRow, Views};
use crate::guarantees::git::{Cluster, Commit, EXTRAS, Env, Labels, Quality, Tree};
use crate::guarantees::setup::{DAY_MILLIS, DEADLINE_MILLIS, SOAK_MILLIS, Setup};
use crate::world::World;

/// No update is in flight after this time without a change in any cluster.
const QUIET_MILLIS: u64 = 3_000;
/// No rollout advances by itself after this time.
const SETTLED_MILLIS: u64 = DEADLINE_MILLIS + SOAK_MILLIS + 10_000;
/// How long the team waits before it gives a command beyond an approval.
const PATIENCE_MILLIS: u64 = 240_000;
const ROUNDS_MAX: usize = 40;
/// How often the team repeats a suggestion before it gives up on it.
const REPEATS_MAX: usize = 6;

pub(super) struct Player {
    pub(super) world: World,
    setup: Setup,
    commits: Vec<Rc<Commit>>,
    head: Rc<Commit>,
    joined: BTreeSet<Cluster>,
    views: Rc<Views>,
}

/// The team first approves, ends its own holds and waits, so that it gives any other command only if the fleet needs it.
fn is_last_resort(command: &Command) -> bool {
    matches!(command, Command::Steer { verb, .. } if !verb.approves() && *verb != Verb::Unpin)
}

impl Player {
    pub(super) fn start(setup: Setup) -> Self {
        let mut player = Self {
            world: World::scripted(setup),
            setup,
            commits: Vec::new(),
            head: Rc::default(),
            joined: BTreeSet::new(),
            views: Rc::default(),
        };
        player.push("the first release".into(), first_tree(&setup), Vec::new());
        player.play(Action::Ship);
        player
    }

    pub(super) fn play(&mut self, action: Action) {
        if self.act(action).is_some() {
            self.look_after(QUIET_MILLIS);
        }
    }

    /// Reads the views once no cluster has changed for a while.
    fn look_after(&mut self, quiet_millis: u64) {
        self.world.run_until_quiet(quiet_millis);
        self.views = self.world.read_views();
    }

    /// `None` if the views need not be read again.
    fn act(&mut self, action: Action) -> Option<()> {
        let joined = |cluster| self.joined.get(cluster).copied();
        match action {
            Action::Commit(edit) => self.edit(edit)?,
            Action::Revert => self.revert()?,
            Action::ForcePush => self.force_push()?,
            Action::JoinUndeclared(cluster) => self.join(cluster),
            Action::JoinObserving(cluster) => {
                self.joined.insert(cluster).then(|| self.world.add_observing_site(cluster))?;
                self.edit(Edit::AddCluster(cluster, Labels::STORE))?;
            }
            Action::StopObserving(cluster) => self.world.stop_observing(cluster)?,
            Action::LoseConnection(cluster) => self.world.lose_connection(cluster)?,
            Action::MetricsDown(is_down) => self.world.set_metrics_down(is_down)?,
            Action::Replace(cluster) => self.world.replace_site(joined(cluster)?),
            Action::Disconnect(cluster) => self.world.disconnect(joined(cluster)?)?,
            Action::Reconnect(cluster) => self.world.reconnect(cluster)?,
            Action::Suspend(cluster) => self.run(Command::Suspend(cluster))?,
            Action::Resume(cluster) => self.run(Command::Resume(cluster))?,
            Action::SuspendOnSite(cluster) => self.world.suspend_on_site(cluster)?,
            Action::ResumeOnSite(cluster) => self.world.resume_on_site(cluster)?,
            Action::PauseWorkload(cluster) => self.world.set_paused(cluster, true)?,
            Action::ResumeWorkload(cluster) => self.world.set_paused(cluster, false)?,
            Action::CrashWorkload(cluster) => self.world.crash_workload(cluster)?,
            Action::SlowWorkload(cluster) => self.world.slow_workload(cluster)?,
            Action::DelayLateChecks(cluster) => self.world.delay_late_checks(Some(cluster))?,
            Action::FinishLateChecks => self.world.delay_late_checks(None)?,
            Action::Steer(app, env, verb) => {
                let bundle = self.head.tree.name(self.setup.bundle(app, env));
                self.run(Command::Steer { verb: self.with_commit_number(verb), bundle })?;
            }
            Action::ColleagueApproves(app, env) => {
                let bundle = self.head.tree.name(self.setup.bundle(app, env));
                self.world.run_as_colleague(Command::Steer { verb: Verb::APPROVE, bundle }, false).then_some(())?;
            }
            Action::ForbidPolicies(is_forbidden) => self.world.forbid_policies(is_forbidden),
            Action::Freeze(scope) => self.run(Command::Freeze(scope))?,
            Action::Unfreeze => self.run(Command::Unfreeze)?,
            Action::ChangeRendering => self.world.change_rendering(),
            Action::BackUp => self.world.back_up()?,
            Action::Restore => self.world.restore()?,
            Action::ResumeHub => self.run(Command::ResumeHub)?,
            Action::WaitSecs(secs) => self.world.run_for(secs * 1_000),
            Action::Settle => self.world.run_until_quiet(SETTLED_MILLIS),
            Action::Ship => self.ship(|_| true),
            Action::ShipUpToLastWave => self.ship(|row| !row.message.contains("wave \"rest")),
            Action::FollowAdvice(choice) => {
                let command = advice::suggestions(&self.views).into_iter().cycle().nth(choice)?;
                self.world.run_as_colleague(command, true);
            }
        }
        Some(())
    }

    fn run(&mut self, command: Command) -> Option<()> {
        self.world.run_command(command, false).then_some(())
    }

    fn with_commit_number(&self, verb: Verb) -> Verb {
        let number = |back: usize| self.head.number.saturating_sub(back);
        match verb {
            Verb::Approve { commit, wave } => Verb::Approve { commit: commit.map(number), wave },
            Verb::Hotfix(commit) => Verb::Hotfix(number(commit)),
            Verb::RollBack(commit) => Verb::RollBack(commit.map(number)),
            other => other,
        }
    }

    fn edit(&mut self, edit: Edit) -> Option<()> {
        let quality = match edit {
            Edit::Release(_, _, quality) | Edit::UpdateImage(_, quality) => quality,
            _ => Quality::Good,
        };
        if quality == Quality::Slow && !self.setup.has_metric_gates
            || quality == Quality::CutsOff && !self.setup.reverts_at_site
        {
            return None;
        }
        let tree = edit.apply(self.head.tree.clone(), &self.setup, self.commits.len(), self.world.now_millis())?;
        let updated_image = if let Edit::UpdateImage(image, _) = edit { Some(image) } else { None };
        let commit = Commit {
            number: self.commits.len(),
            ancestors: self.branch(),
            subject: format!("{edit:?}"),
            updated_image,
            tree,
        };
        (commit.tree != self.head.tree).then(|| self.push_commit(commit))
    }

    fn branch(&self) -> Vec<usize> {
        self.head.ancestors.iter().copied().chain([self.head.number]).collect()
    }

    fn revert(&mut self) -> Option<()> {
        let mut earlier = self.head.ancestors.iter().map(|number| &self.commits[*number]);
        let before = earlier.rfind(|commit| commit.tree.apps != self.head.tree.apps)?;
        let tree = Tree { apps: before.tree.apps.clone(), ..self.head.tree.clone() };
        self.push(format!("revert the applications to c{:03}", before.number), tree, self.branch());
        Some(())
    }

    fn force_push(&mut self) -> Option<()> {
        let parent = self.commits[*self.head.ancestors.last()?].tree.clone();
        let is_release = Tree { apps: parent.apps.clone(), ..self.head.tree.clone() } == parent;
        let subject = format!("force-push that removes c{:03}, approved", self.head.number);
        is_release.then(|| self.push(subject, parent, self.head.ancestors.clone()))
    }

    fn push(&mut self, subject: String, tree: Tree, ancestors: Vec<usize>) {
        self.push_commit(Commit { number: self.commits.len(), ancestors, subject, updated_image: None, tree });
    }

    fn push_commit(&mut self, commit: Commit) {
        let commit = Rc::new(commit);
        self.commits.push(Rc::clone(&commit));
        self.world.push(Rc::clone(&commit));
        commit.tree.clusters.keys().for_each(|cluster| self.join(cluster));
        self.head = commit;
    }

    fn join(&mut self, cluster: Cluster) {
        if self.joined.insert(cluster) {
            self.world.add_site(cluster);
        }
    }

    fn repeats_max(&self) -> usize {
        if self.setup.needs_two_people { 2 * REPEATS_MAX } else { REPEATS_MAX }
    }

    /// Waits until no rollout advances by itself, also in the next maintenance windows.
    fn look_after_windows(&mut self) {
        self.look_after(SETTLED_MILLIS);
        while self.world.violation().is_none() && self.views.deployments.iter().any(|row| row.hold == Some("window")) {
            let before = Rc::clone(&self.views);
            self.look_after(DAY_MILLIS);
            if before.rollouts.iter().map(|row| (row.commit, row.state)).eq(self
                .views
                .rollouts
                .iter()
                .map(|row| (row.commit, row.state)))
            {
                return;
            }
        }
    }

    /// A folder that is renamed without `replaces` is a defect, until the team adds that line.
    fn add_replaces(&mut self) {
        if self.head.tree.is_folder_renamed {
            self.push(
                "add replaces".into(),
                Tree { is_folder_renamed: false, ..self.head.tree.clone() },
                self.branch(),
            );
        }
    }

    fn ship(&mut self, is_approved: fn(&RolloutRow) -> bool) {
        self.add_replaces();
        for _ in 0..self.repeats_max() * self.setup.apps().len() {
            self.look_after_windows();
            let waiting = self.views.rollouts.iter().rfind(|row| row.status == "awaiting_approval" && is_approved(row));
            let commands = ["`drover rollout approve main/extras`", "`drover rollout approve main/extras --commit"];
            let extras = self.views.others.iter().any(|message| commands.iter().any(|one| message.contains(one)));
            let bundle = waiting.map(|row| row.bundle.clone()).or(extras.then(|| EXTRAS.to_owned()));
            let approval = bundle.map(|bundle| Command::Steer { verb: Verb::APPROVE, bundle });
            if !approval.is_some_and(|command| self.world.run_as_colleague(command, false)) {
                return;
            }
        }
    }

    pub(super) fn finish(&mut self) {
        self.repair();
        self.world.record(Event::Repaired);
        let mut followed: Vec<Command> = Vec::new();
        let mut has_pushed_fix = false;
        let mut has_waited = false;
        for _ in 0..ROUNDS_MAX * self.repeats_max() / REPEATS_MAX {
            self.look_after_windows();
            if self.views.waits.last().is_some_and(|wait| wait.has_succeeded) {
                break;
            }
            // The other suggestions stop a release or leave a cluster out, and the team wants the head everywhere.
            let has_left =
                |cluster| self.views.messages().any(|text| text.contains(&format!("{cluster}, which has left")));
            let advances = |command: &Command| match command {
                Command::Steer { verb: Verb::Skip(cluster), .. } => has_left(*cluster),
                Command::Steer { verb, .. } => *verb <= Verb::Expedite,
                _ => true,
            };
            let repeats = |command: &Command| followed.iter().filter(|earlier| *earlier == command).count();
            let mut suggestions = advice::suggestions(&self.views);
            suggestions.retain(|command| advances(command) && repeats(command) < self.repeats_max());
            let next = suggestions.into_iter().min_by_key(|command| (is_last_resort(command), repeats(command)));
            if let Some(command) = next.filter(|command| has_waited || !is_last_resort(command)) {
                followed.push(command.clone());
                self.world.run_as_colleague(command, true);
            } else if !std::mem::replace(&mut has_waited, true) {
                self.world.run_for(PATIENCE_MILLIS);
            } else if self.world.visit_cut_off_site()
                || !has_pushed_fix && self.views.messages().any(|message| message.contains(" a fix"))
            {
                has_pushed_fix = true;
                followed.clear();
                self.play(Action::Commit(Edit::ReleaseAll));
                has_waited = false;
            } else {
                break;
            }
        }
        self.world.record(Event::Ended);
    }

    /// Undoes the obstacles that no command of the hub can remove, and ends the freezes.
    fn repair(&mut self) {
        self.add_replaces();
        self.play(Action::FinishLateChecks);
        self.play(Action::MetricsDown(false));
        for cluster in self.joined.clone() {
            self.play(Action::StopObserving(cluster));
            self.play(Action::Reconnect(cluster));
            self.play(Action::ResumeOnSite(cluster));
            self.play(Action::ResumeWorkload(cluster));
            self.play(Action::Commit(Edit::AddCluster(cluster, Labels::STORE)));
        }
        if Env::ALL.iter().any(|env| self.head.tree.clusters.values().all(|labels| labels.env != *env)) {
            for (cluster, env) in CLUSTERS.into_iter().zip(Env::ALL) {
                self.play(Action::Commit(Edit::SetEnv(cluster, env)));
            }
        }
        if self.head.tree.freeze.is_some_and(|freeze| freeze.until_millis > self.world.now_millis()) {
            self.play(Action::Commit(Edit::RemoveFreeze));
        }
        if !self.world.operator_freezes().is_empty() {
            self.play(Action::Unfreeze);
        }
        self.play(Action::Commit(Edit::FixBadTags));
    }
}
