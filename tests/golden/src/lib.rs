//! Golden tests: each case describes commits as text, and the output shows what the hub does with them.
//!
//! A case consists of sections that start with a line `=== …`:
//!
//! - `=== commit TITLE` starts a commit, which keeps the files of the previous one;
//! - `=== file PATH` adds a file, `=== executable PATH` an executable one, `=== link PATH` a symbolic link,
//!   `=== submodule PATH` a submodule, and `=== unnamed PATH` an entry with an invalid name;
//! - `=== remove PATH` removes a file.
//!
//! With `=== plan`, each commit is printed as `drover plan` would show it.
//!
//! With `=== fleet`, a simulated fleet applies the commits (named c1, c2 and so on), and its status is printed instead
//! of the goals. These sections are then available:
//!
//! - `=== silent CLUSTER`: the spoke is disconnected until `=== reconnect CLUSTER`;
//! - `=== reports CLUSTER BUNDLE SYNC HEALTH MESSAGE`: the spoke reports this instead of success;
//! - `=== approve BUNDLE`: an operator approves the held deletions after the fleet has settled.
//!
//! A cluster whose name ends in `-hosts` has a host spoke.
//!
//! With `=== rollouts`, the fleet also follows rollout policies, including the built-in one. `=== reports` then applies
//! only to the content of its commit. Each line after `=== then` is a step, and the output shows the status lines that
//! it changes:
//!
//! - `10m`: time passes;
//! - `silent CLUSTER`, `reconnect CLUSTER`, `reports CLUSTER BUNDLE SYNC HEALTH MESSAGE`, `healthy CLUSTER BUNDLE`: a
//!   spoke's connection or report changes;
//! - `duplicate CLUSTER`, `revoke CLUSTER`, `rejects CLUSTER REASON`, `suspend CLUSTER [BUNDLE] DURATION`: a cluster is
//!   quarantined, is revoked, rejects updates or is suspended;
//! - `impaired`, `unimpaired`: the hub itself may or may not be the cause of disconnections;
//! - `clocks differ`, `clocks agree`: the replicas' clocks diverge or converge;
//! - `leaderless DURATION`: there is no leader for that long, and then another replica takes over;
//! - `recovered`: the hub is restored from an older state; `resync CLUSTER`: a cluster reports what it has;
//!   `resume-hub`: an operator lets the hub plan again;
//! - `approve BUNDLE`, `pause BUNDLE`, `resume`, `retry BUNDLE [CLUSTER]`, `skip BUNDLE CLUSTER`, `abort`, `supersede`,
//!   `expedite`, `rollback BUNDLE COMMIT`, `unpin`, `deletions BUNDLE`: operator commands;
//! - `history BUNDLE`: prints the past rollouts.
//!
//! Text before the first section is a comment. The output is the same on every machine.

mod case;
pub mod example;
mod faults;
mod fleet;
mod print;
mod publish;
mod steps;

pub use case::{Case, Commit, ScriptedReport};
pub use print::print;

use std::sync::Arc;

use hub_desired::source::catalog::Catalog;
use hub_render::worktree::{SourceRole, Worktree};
use hub_render::{Options, Programs, Renderer};

/// Runs a case and returns its output. Each commit is parsed with the previous commit's catalog.
pub fn run(text: &str) -> anyhow::Result<String> {
    let mut out = String::new();
    let mut last: Option<Catalog> = None;
    let case = Case::parse(text)?;
    let mut before: Option<Worktree> = None;
    let mut simulation = case.has_fleet.then(|| fleet::SimulatedFleet::new(case.has_rollouts));
    for (number, commit) in (1_u32..).zip(case.commits) {
        let tree = Worktree::from_snapshot(&commit.snapshot, &SourceRole::default(), last.as_ref(), &renderer());
        out.push_str(&format!("## commit {}\n", commit.title));
        match &mut simulation {
            Some(simulation) => simulation.follow(&format!("c{number}"), &commit, &tree, &mut out)?,
            None if case.has_plans => {
                if let Some(before) = &before {
                    print::plan(before, &tree, &mut out);
                }
            }
            None => print(&tree, &mut out),
        }
        // The catalog is stored, so check that it survives serialization.
        // The names of invalid policies are found again by each parse.
        let invalid_policies = tree.catalog().invalid_policies.clone();
        let mut stored = Catalog::decode(&tree.catalog().encode())?;
        stored.invalid_policies = invalid_policies;
        last = Some(stored);
        anyhow::ensure!(last.as_ref() == Some(tree.catalog()), "the catalog changed during serialization");
        before = Some(tree);
    }
    Ok(out)
}

/// A renderer without Helm or Kustomize, so that the output does not depend on what is installed.
pub(crate) fn renderer() -> Renderer {
    let (helm, kustomize) = (Some("no-helm".into()), Some("no-kustomize".into()));
    let programs = Programs::new(Options { helm, kustomize, ..Options::default() });
    Renderer { programs: Arc::new(programs), ..Renderer::default() }
}
