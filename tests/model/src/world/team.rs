//! A team that answers what the hub asks, and counts its answers.

use std::collections::BTreeMap;

use super::{Effect, World};
use crate::rules::{Cause, Standing};
use crate::terms::{Cluster, Command, Hold, Stage};

/// Why a person had to act, from the most ordinary reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    /// The policy asks for it.
    Approval,
    /// It ends a person's own pause, skip, abort or rollback.
    OwnStop,
    Restore,
    /// An approval or a retry, because a release had failed.
    Failure,
    /// A cluster that is away, or a stage without clusters, must be left out.
    Skip,
    /// A retry, because a cluster is still in doubt.
    Doubt,
    /// A broken cluster must be left out, because two applications wait for each other there.
    Broken,
}

pub type Answers = BTreeMap<Answer, usize>;

const ANSWERS_MAX: usize = 60;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Question {
    answer: Answer,
    id: usize,
    stage: Stage,
    command: Command,
}

impl World {
    /// Grants the approvals that come up, for the waves that `wants` accepts.
    pub fn ship(&mut self, wants: impl Fn(&str) -> bool) {
        for _ in 0..ANSWERS_MAX {
            self.settle_through_windows();
            let Some(question) = (0..self.hub.apps.len()).find_map(|id| self.open_approval(id, &wants)) else { return };
            self.run(question.id, question.stage, question.command);
        }
    }

    /// The hub asks for an approval only if a cluster is waiting behind it.
    fn open_approval(&self, id: usize, wants: &impl Fn(&str) -> bool) -> Option<Question> {
        let app = &self.hub.apps[id];
        app.live().rev().find_map(|release| {
            let waves = &release.declaration.waves;
            let asks = |index: usize| self.hub.clearance(id, release.number, index) == Some(Hold::Approval);
            let wave = (0..waves.len()).find(|index| wants(waves[*index].name) && asks(*index))?;
            let stage = waves[wave].stage;
            let mut deployments = app.deployments.iter().zip(&release.contents);
            let is_awaited = deployments.any(|(one, content)| {
                one.stage >= Some(stage) && one.release() < Some(release.number) && one.content() != *content
            });
            let command = Command::Approve { release: release.number, wave };
            is_awaited.then_some(Question { answer: Answer::Approval, id, stage, command })
        })
    }

    /// Once Git's head is good: ends what no answer can end, and answers until the fleet runs the head. The offline
    /// clusters return only after the others have it.
    pub fn finish(&mut self) -> Answers {
        self.note(|_| "the team repairs the clusters, and answers the hub".into());
        self.flaws.retain(|flaw| flaw.effect != Effect::CutsOff);
        self.freezes.clear();
        self.are_metrics_down = false;
        for workload in self.workloads.iter_mut().flatten() {
            workload.has_crashed = false;
            workload.is_slow = false;
            workload.is_paused = false;
        }
        for place in &mut self.places {
            place.is_observing = false;
            place.is_suspended = false;
            place.is_suspended_on_site = false;
            place.obstacle = None;
        }
        self.resume_hub();
        let mut answers = Answers::new();
        self.answer_all(&mut answers);
        if self.places.iter().any(|place| place.is_offline) {
            self.note(|_| "the offline clusters return".into());
            self.places.iter_mut().for_each(|place| place.is_offline = false);
            self.answer_all(&mut answers);
        }
        answers
    }

    fn answer_all(&mut self, answers: &mut Answers) {
        let mut given: Vec<Question> = Vec::new();
        for _ in 0..ANSWERS_MAX {
            self.settle_through_windows();
            // An answer that has not helped makes way for the others.
            let repeats = |question: &Question| {
                given.iter().filter(|old| old.answer != Answer::Approval && *old == question).count()
            };
            let Some(question) =
                self.questions().into_iter().min_by_key(|question| (repeats(question), question.answer))
            else {
                break;
            };
            if self.checker.breach.is_some() {
                return;
            }
            if let Command::Skip(cluster, release) = question.command {
                self.checker.hear_skip_advice(question.id, cluster, self.commit_of(question.id, release));
            }
            *answers.entry(question.answer).or_default() += 1;
            given.push(question);
            match question.command {
                Command::Retry(release) => self.retry_without(question.id, question.stage, release, Vec::new()),
                command => self.run(question.id, question.stage, command),
            }
        }
        self.checker.at_end();
    }

    pub fn follow_advice(&mut self, choice: usize) {
        let mut questions = self.questions();
        if !questions.is_empty() {
            let question = questions.swap_remove(choice % questions.len());
            self.run(question.id, question.stage, question.command);
        }
    }

    fn questions(&self) -> Vec<Question> {
        let pairs = (0..self.hub.apps.len()).flat_map(|id| (0..self.places.len()).map(move |cluster| (id, cluster)));
        pairs.filter_map(|(id, cluster)| self.question(id, cluster)).collect()
    }

    /// The command that `drover explain` would suggest. It follows from the hold alone.
    fn question(&self, id: usize, cluster: Cluster) -> Option<Question> {
        let (hold, wave) = self.hub.explain(id, cluster)?;
        let app = &self.hub.apps[id];
        let release = app.newest();
        let number = release.number;
        let stage = release.declaration.waves[wave].stage;
        let ask = |answer, stage, command| Some(Question { answer, id, stage, command });
        match hold {
            Hold::Approval => ask(Answer::Approval, stage, Command::Approve { release: number, wave }),
            Hold::EmptyStage => ask(Answer::Skip, stage + 1, Command::Hotfix(number)),
            Hold::Paused => ask(Answer::OwnStop, stage, Command::Resume),
            Hold::Recovery if !self.hub.awaits_resume => ask(Answer::Restore, stage, Command::Resume),
            Hold::Skipped if self.checker.is_reachable(id, cluster) => {
                ask(Answer::OwnStop, stage, Command::Retry(number))
            }
            Hold::Stopped => {
                let mut stops = app.stops.iter().filter(|stop| stop.stage == stage && stop.lifted_from.is_none());
                let is_own = stops.next_back().is_some_and(|stop| matches!(stop.cause, Cause::Person { .. }));
                ask(if is_own { Answer::OwnStop } else { Answer::Failure }, stage, Command::Unpin(number))
            }
            Hold::Withdrawn | Hold::Failed => {
                let stage = (0..stage).find(|earlier| !release.is_open(*earlier)).unwrap_or(stage);
                let is_own = release.stages[stage].standing != Standing::Open
                    && app
                        .stops
                        .iter()
                        .any(|stop| stop.release == number && matches!(stop.cause, Cause::Person { .. }));
                ask(if is_own { Answer::OwnStop } else { Answer::Failure }, stage, Command::Retry(number))
            }
            Hold::Wave(Some(other)) | Hold::Doubt(other) | Hold::Untried(other) => {
                let stage = app.deployments[other].stage?;
                let is_broken =
                    self.hub.apps.iter().any(|app| app.deployments[other].trial.is_some_and(|trial| trial.is_broken));
                if !self.checker.is_reachable(id, other) {
                    ask(Answer::Skip, stage, Command::Skip(other, number))
                } else if is_broken {
                    ask(Answer::Broken, stage, Command::Skip(other, number))
                } else if matches!(hold, Hold::Doubt(_)) {
                    ask(Answer::Doubt, stage, Command::Retry(number))
                } else {
                    None
                }
            }
            _ => None,
        }
    }
}
