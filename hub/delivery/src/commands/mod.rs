//! Operators' commands. Each names a bundle, and acts on that bundle's stage of its application.

mod defaults;
mod deletions;
mod targets;
mod verbs;

use std::sync::Arc;

use defaults::Stage;
pub use deletions::{HeldDeletion, held_digest};
use hub_releases::commands::{self, Command};
use hub_releases::facts::{AppId, Cause, Cluster, Clusters, Flag, Number, Progress, Standing, Verdict, places};
use hub_releases::rules::holds::Hold;
pub use verbs::{Done, Refusal, Verb};

use crate::facts::{Act, Actor, Approval, Decision, Delivery, Home};

/// For each release. The audit log has them all.
const DECISIONS_KEPT: usize = 50;

impl Delivery {
    /// The next plan acts on it. Nothing changes if it is refused.
    pub fn command(&mut self, bundle: &str, verb: &Verb, by: &Actor) -> Result<Done, Refusal> {
        let home = self.home_of(bundle)?;
        let stage = self.stage_of(bundle)?;
        let mut done = Done::default();
        let (act, all) = match verb {
            Verb::Approve { commit, wave } => return self.approve(home, stage.waiting(commit.as_deref(), *wave)?, by),
            Verb::Unpin => (Act::Unpin, vec![Command::Unpin(stage.newest()?)]),
            Verb::Pause => (Act::Pause, vec![Command::Pause]),
            Verb::Resume if stage.standing() == Some(Standing::Failed) => {
                (Act::Resume, [vec![Command::Resume], retry(stage, stage.failed())?].concat())
            }
            Verb::Resume => (Act::Resume, vec![Command::Resume]),
            Verb::Retry { cluster: None } => (Act::Retry, retry(stage, Clusters::new())?),
            Verb::Retry { cluster: Some(cluster) } => (Act::Retry, retry_place(stage, place(stage, *cluster)?)?),
            Verb::Skip(cluster) => (Act::Skip, vec![Command::Skip(place(stage, *cluster)?, stage.arrived()?)]),
            Verb::Supersede => (Act::Supersede, vec![Command::Supersede]),
            Verb::Hotfix(commit) => (Act::Hotfix, vec![Command::Hotfix(stage.hotfix(commit)?)]),
            Verb::Expedite { passes_freezes } => {
                (Act::Expedite, vec![Command::Expedite { release: stage.arrived()?, passes_freezes: *passes_freezes }])
            }
            Verb::Abort => (Act::Abort, vec![stage.abort()?]),
            Verb::RollBack { to } => (Act::RollBack, vec![self.rollback(bundle, to.as_deref())?]),
        };
        done.release = stage.arrived().or_else(|_| stage.newest()).ok();
        let mut rules = self.rules.clone();
        let mut restarted = Clusters::new();
        for command in &all {
            commands::run(&mut rules.applications[home.app], home.stage, command)?;
            match command {
                Command::Unpin(release) | Command::Hotfix(release) => done.release = Some(*release),
                Command::Abort { base, last } | Command::RollBack { base, last } => {
                    (done.base, done.release) = (*base, Some(*last))
                }
                Command::Retry(_) => restarted |= stage.places(),
                Command::Forgive(own) => restarted |= own,
                _ => {}
            }
        }
        self.void_approvals(&rules.applications[home.app], home.stage);
        self.follow(rules);
        self.restart_trials(home.app, &restarted);
        if let Some(number) = done.release {
            let decisions = &mut Arc::make_mut(&mut self.records[&home.app].releases[&number]).decisions;
            decisions.push(Decision { stage: home.stage, act, by: by.clone() });
            decisions.drain(..decisions.len().saturating_sub(DECISIONS_KEPT));
        }
        Ok(done)
    }

    /// The places get a new deadline and new measurements. Their last reports would fail a retry at once.
    fn restart_trials(&mut self, app: AppId, restarted: &Clusters) {
        self.records[&app].starting.clear(restarted);
        let own = &mut self.rules.applications[app].deployments;
        own.metrics.clear(restarted);
        own.measured.clear(restarted);
        own.flags.add(Flag::Retried, &(restarted & own.verdict.get(&Verdict::Failing)));
    }

    /// Repeating a rollback goes no further back.
    fn rollback(&self, bundle: &str, to: Option<&str>) -> Result<Command, Refusal> {
        let stage = self.stage_of(bundle)?;
        let named = to.map(|text| self.find_release(bundle, text)).transpose()?;
        if let Some(pin) = self.pin(bundle)
            && named.is_none_or(|base| pin.cause == Cause::Person { base })
        {
            return Err(Refusal::AlreadyRolledBack);
        }
        match named {
            Some(base) => Ok(Command::RollBack { base, last: stage.arrived()? }),
            None => stage.rollback(),
        }
    }

    fn home_of(&self, bundle: &str) -> Result<Home, Refusal> {
        self.named(bundle).and_then(|bundle| bundle.spec.home).ok_or_else(|| Refusal::NoBundle(bundle.to_owned()))
    }

    fn approve(&mut self, home: Home, (release, wave): (Number, usize), by: &Actor) -> Result<Done, Refusal> {
        if let Some(people) = self.approvers(home.app, release, wave).into_iter().find(|people| !by.is_one_of(people)) {
            return Err(Refusal::NotAnApprover(people.to_string()));
        }
        let notes = &self.records[&home.app].releases[&release];
        // Some providers return an address as the user typed it.
        let is_repeated =
            notes.approvals.iter().any(|given| given.wave == wave && given.by.name.eq_ignore_ascii_case(&by.name));
        let is_stopped = hub_releases::clearance(&self.rules, self.app(home.app), release, wave) == Some(Hold::Stopped);
        if is_repeated && !is_stopped {
            return Err(Refusal::AlreadyApproved(by.name.clone()));
        }
        commands::run(&mut self.rules.applications[home.app], home.stage, &Command::Approve { release, wave })?;
        if !is_repeated {
            Arc::make_mut(&mut self.records[&home.app].releases[&release])
                .approvals
                .push(Approval { wave, by: by.clone() });
        }
        self.recount_approvals(home.app);
        Ok(Done { release: Some(release), wave: Some(wave), base: None })
    }

    /// Discards what someone has approved for the waves that have not passed. Returns the number of approvals.
    pub fn discard_approvals(&mut self, actor: &str) -> usize {
        let mut discarded = 0;
        for app in self.rules.applications.clone().iter() {
            for release in app.live() {
                let is_void = |given: &Approval| {
                    given.by.name.eq_ignore_ascii_case(actor)
                        && release.marks.waves[given.wave].progress != Progress::Passed
                };
                if self.records[&app.id].releases[&release.number].approvals.iter().any(is_void) {
                    let notes = Arc::make_mut(&mut self.records[&app.id].releases[&release.number]);
                    discarded += notes.approvals.extract_if(.., |given| is_void(given)).count();
                }
            }
            self.recount_approvals(app.id);
        }
        discarded
    }
}

fn place(stage: Stage<'_>, cluster: Cluster) -> Result<Clusters, Refusal> {
    Some(places::within(stage.places(), &[cluster].into())).filter(|own| !own.is_empty()).ok_or(Refusal::NotTargeted)
}

/// The only cluster that has failed a release takes that release along.
fn retry_place(stage: Stage<'_>, own: Clusters) -> Result<Vec<Command>, Refusal> {
    if stage.standing() != Some(Standing::Failed) || stage.failed() != own {
        return Ok(vec![Command::Forgive(own)]);
    }
    let release = stage.arrived()?;
    let skipped = stage.app.deployments.skipped_through.select(|last| *last >= release);
    retry(stage, (skipped & stage.places()) - own)
}

/// It also skips the clusters for which `offline: fail` would fail the release again at once.
fn retry(stage: Stage<'_>, skipped: Clusters) -> Result<Vec<Command>, Refusal> {
    let release = stage.arrived()?;
    Ok(vec![Command::Retry(release), Command::Skip(skipped | stage.missing(release), release)])
}
