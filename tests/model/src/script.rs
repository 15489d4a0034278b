//! Plays cases that are written as text. `README.md` describes the lines, and `cases` has examples.

mod git;

use crate::engine::Engine;
use crate::switches::Rule;
use crate::terms::{Cluster, Hold, Obstacle, RENDERING};
use crate::world::{Answer, Freeze, Verb, Windows, World};
use git::Git;

#[derive(Clone, Debug)]
pub struct Case<'a> {
    pub name: &'a str,
    lines: Vec<&'a str>,
}

#[derive(Debug)]
pub struct Played {
    pub trace: Vec<String>,
    /// Unmet expectations, lines that make no sense, and a broken guarantee.
    pub errors: Vec<String>,
}

type Outcome<T = ()> = Result<T, String>;

/// Splits a file into its cases, and puts the lines of a `fleet` in the place of each `use`.
#[must_use]
pub fn cases(text: &str) -> Vec<Case<'_>> {
    let mut blocks: Vec<(bool, Case)> = Vec::new();
    let all = include_str!("../cases/fleets.txt").lines().chain(text.lines());
    let lines = all.flat_map(|line| line.split('#').next().unwrap_or_default().split(';'));
    for line in lines.map(str::trim).filter(|line| !line.is_empty()) {
        let added = match line.split_once(' ') {
            Some((kind @ ("case" | "fleet"), name)) => {
                blocks.push((kind == "case", Case { name, lines: Vec::new() }));
                continue;
            }
            Some(("use", name)) => {
                blocks.iter().rfind(|(_, fleet)| fleet.name == name).map(|(_, fleet)| fleet.lines.clone())
            }
            _ => None,
        };
        if let Some((_, case)) = blocks.last_mut() {
            case.lines.extend(added.unwrap_or_else(|| vec![line]));
        }
    }
    blocks.into_iter().filter(|(is_case, _)| *is_case).map(|(_, case)| case).collect()
}

#[must_use]
pub fn play(case: &Case, switched_off: Option<Rule>) -> Played {
    let mut names: Vec<String> = Vec::new();
    for line in &case.lines {
        if let ["cluster" | "observer", name, ..] = line.split(' ').collect::<Vec<_>>()[..]
            && !names.iter().any(|other| other == name)
        {
            names.push(name.into());
        }
    }
    let mut script = Script { git: Git::new(names.len()), world: World::new(names, switched_off) };
    script.world.trace = Some(Vec::new());
    script.world.engine = switched_off.is_none().then(Engine::default);
    let mut errors = Vec::new();
    for line in &case.lines {
        script.world.note(|_| (*line).into());
        let words: Vec<&str> = line.split_whitespace().collect();
        errors.extend(script.run(&words).err().map(|error| format!("`{line}`: {error}")));
    }
    errors.extend(script.world.checker.breach.as_ref().map(|breach| format!("guarantee: {breach:?}")));
    let status = status(&script.world);
    Played { trace: script.world.trace.unwrap_or_default().into_iter().chain(status).collect(), errors }
}

/// A line for each application in each cluster.
#[must_use]
pub fn status(world: &World) -> Vec<String> {
    let mut lines = Vec::new();
    for app in &world.hub.apps {
        for (cluster, deployment) in app.deployments.iter().enumerate().filter(|(_, one)| one.stage.is_some()) {
            let commit = deployment.release().map(|number| format!("c{}", world.commit_of(app.id, number)));
            let hold =
                world.hub.explain(app.id, cluster).map(|(hold, wave)| format!(", waits: {hold:?} at wave {wave}"));
            lines.push(format!(
                "        {} in {}: {}, {:?}{}",
                app.declaration.name,
                world.cluster_names[cluster],
                commit.as_deref().unwrap_or("no release"),
                deployment.verdict(),
                hold.unwrap_or_default()
            ));
        }
    }
    lines
}

fn hold_name(hold: Hold) -> String {
    let name = if let Hold::Obstacle(obstacle) = hold { format!("{obstacle:?}") } else { format!("{hold:?}") };
    name.split('(').next().unwrap_or_default().to_lowercase()
}

struct Script {
    world: World,
    git: Git,
}

impl Script {
    fn run(&mut self, words: &[&str]) -> Outcome {
        match *words {
            ["wait", secs] => drop(self.world.wait(git::number(secs)?)),
            ["settle"] => self.world.settle(),
            ["ship"] => self.world.ship(|_| true),
            ["remember", count] => self.world.remember(git::number(count)?),
            ["backup"] => self.world.back_up(),
            ["restore"] => self.world.restore(),
            ["resume-hub"] => self.world.resume_hub(),
            ["show"] => status(&self.world).into_iter().for_each(|line| self.world.note(|_| line)),
            ["expect", app, ref claims @ ..] => claims.iter().try_for_each(|claim| self.expect(app, claim))?,
            ["never", app, ref claims @ ..] => claims.iter().try_for_each(|claim| self.never(app, claim))?,
            ["owner", object, label, app] => self.expect_owner(object, label, app)?,
            ["answers", count] => {
                let mut answers = self.world.finish();
                answers.remove(&Answer::Approval);
                let is_right = answers.values().sum::<usize>() == git::number::<usize>(count)?;
                return if is_right { Ok(()) } else { Err(format!("the team gave {answers:?}")) };
            }
            ["refused", ref command @ ..] => {
                return if self.steer(command)?.is_none() { Ok(()) } else { Err("the hub accepted it".into()) };
            }
            [
                "approve" | "abort" | "rollback" | "unpin" | "pause" | "resume" | "retry" | "skip" | "supersede"
                | "hotfix" | "expedite",
                ..,
            ] => {
                self.steer(words)?.ok_or("the hub refused it")?;
            }
            _ if self.disturb(words)? => drop(self.world.decide()),
            _ => self.git.run(&mut self.world, words)?,
        }
        Ok(())
    }

    fn steer(&mut self, words: &[&str]) -> Outcome<Option<()>> {
        let [name, target, arguments @ ..] = words else { return Err("name an application".into()) };
        let (app, stage) = target.split_once('/').unwrap_or((target, "0"));
        let commit = || arguments.first().map(|name| self.git.commit(name)).transpose();
        let verb = match (*name, arguments) {
            ("approve", _) => Verb::Approve { commit: commit()?, wave: None },
            ("rollback", _) => Verb::RollBack(commit()?),
            ("hotfix", _) => Verb::Hotfix(commit()?.ok_or("name a commit")?),
            ("skip", [cluster]) => Verb::Skip(self.git.clusters(cluster)?[0]),
            ("expedite", _) => Verb::Expedite { passes_freezes: arguments == ["through-freeze"] },
            ("abort", []) => Verb::Abort,
            ("unpin", []) => Verb::Unpin,
            ("pause", []) => Verb::Pause,
            ("resume", []) => Verb::Resume,
            ("retry", []) => Verb::Retry,
            ("supersede", []) => Verb::Supersede,
            _ => return Err("unknown command".into()),
        };
        Ok(self.world.steer(self.git.app(app)?, git::number(stage)?, verb))
    }

    /// Returns whether the line is about the clusters.
    fn disturb(&mut self, words: &[&str]) -> Outcome<bool> {
        let world = &mut self.world;
        match *words {
            [what @ ("offline" | "online" | "suspend" | "unsuspend" | "manage" | "replace"), label] => {
                for cluster in self.git.clusters(label)? {
                    match what {
                        "offline" | "online" => world.places[cluster].is_offline = what == "offline",
                        "manage" => world.places[cluster].is_observing = false,
                        "replace" => world.replace(cluster),
                        _ => world.places[cluster].is_suspended = what == "suspend",
                    }
                }
            }
            [what @ ("crash" | "slow" | "stall" | "recover"), app, label] => {
                for cluster in self.git.clusters(label)? {
                    let workload = &mut world.workloads[self.git.app(app)?][cluster];
                    workload.has_crashed = what == "crash";
                    workload.is_slow = what == "slow";
                    workload.is_paused = what == "stall";
                }
            }
            ["obstacle", kind, label] => {
                let kinds = [Obstacle::Unfit, Obstacle::Preparing, Obstacle::Refused];
                let obstacle = kinds.into_iter().find(|obstacle| hold_name(Hold::Obstacle(*obstacle)) == kind);
                self.git
                    .clusters(label)?
                    .into_iter()
                    .for_each(|cluster| world.places[cluster].obstacle = obstacle.zip(Some(0)));
            }
            ["freeze", label] => {
                world.freezes.push(Freeze {
                    selector: self.git.selector(label),
                    until_secs: u32::MAX,
                    is_in_git: false,
                });
            }
            ["unfreeze"] => world.freezes.clear(),
            ["window", state] => world.windows = if state == "open" { Windows::Open } else { Windows::Closed },
            ["metrics", state] => world.are_metrics_down = state == "down",
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The cluster's content at the named commit. A cluster that it did not know has today's labels and renderer.
    fn content(&self, id: usize, cluster: Cluster, commit: &str) -> Outcome<[u16; RENDERING + 1]> {
        if commit == "nothing" {
            return Ok(Default::default());
        }
        let pushed = &self.world.checker.history[self.git.commit(commit)?];
        let declaration = pushed.declarations.get(id).ok_or("the commit does not have the application")?;
        Ok(match pushed.commit.labels[cluster].as_slice() {
            [] => declaration.render(&self.world.hub.head.labels[cluster], self.world.renderer),
            labels => declaration.render(labels, pushed.renderer),
        })
    }

    /// `LABEL=COMMIT`, or `LABEL=COMMIT/HOLD`.
    fn expect(&self, app: &str, claim: &str) -> Outcome {
        let (label, expected) = claim.split_once('=').ok_or("write LABEL=COMMIT")?;
        let (commit, hold) = expected.split_once('/').map_or((expected, None), |(commit, hold)| (commit, Some(hold)));
        let id = self.git.app(app)?;
        for cluster in self.git.clusters(label)? {
            let name = &self.world.cluster_names[cluster];
            let running = self.world.workloads[id][cluster].content.unwrap_or_default();
            if running != self.content(id, cluster, commit)? {
                return Err(format!("{name} runs {running:?}"));
            }
            let actual = self.world.hub.explain(id, cluster).map(|(hold, _)| hold_name(hold));
            if hold.is_some() && hold != actual.as_deref() {
                return Err(format!("{name} has the hold {actual:?}"));
            }
        }
        Ok(())
    }

    fn never(&self, app: &str, claim: &str) -> Outcome {
        let (label, commit) = claim.split_once('=').ok_or("write LABEL=COMMIT")?;
        let id = self.git.app(app)?;
        for cluster in self.git.clusters(label)? {
            if self.world.checker.has_run(id, cluster, self.content(id, cluster, commit)?) {
                return Err(format!("{} has run it", self.world.cluster_names[cluster]));
            }
        }
        Ok(())
    }

    fn expect_owner(&self, object: &str, label: &str, app: &str) -> Outcome {
        let field = self.git.field(object)?;
        let expected = if app == "nobody" { None } else { Some(self.git.app(app)?) };
        let mut owners = self.git.clusters(label)?.into_iter().map(|cluster| self.world.owners[cluster][field]);
        owners.find(|owner| *owner != expected).map_or(Ok(()), |owner| Err(format!("the owner is {owner:?}")))
    }
}
