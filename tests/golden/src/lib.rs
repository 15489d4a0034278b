//! Text in, text out: what a source declares, and what the hub makes of it.
//!
//! A case is a text of sections, each begun by a line `=== …`:
//!
//! - `=== commit WORDS` begins a commit, which keeps the files of the one before;
//! - `=== file PATH` gives a file, `=== link PATH` a symbolic link, `=== submodule PATH` a submodule,
//!   `=== unnamed PATH` something with a name that is none;
//! - `=== remove PATH` takes a file away.
//!
//! With `=== fleet` a fleet follows the commits, which it calls c1, c2 and so on, and what people would see of it is printed in place of what the
//! commit asks for. Then there are
//!
//! - `=== silent CLUSTER`: its spoke is not connected, until `=== back CLUSTER`;
//! - `=== says CLUSTER BUNDLE SYNC HEALTH MESSAGE`: what its spoke reports instead of that all is well;
//! - `=== approve BUNDLE`: an operator lets go what the guard holds of it, once all else has happened.
//!
//! With `=== paced` they follow as their rollout policies say, the built-in one included. `=== says` is then about what the commit brings, and
//! the lines after `=== then` happen one after another, each followed by what it changed of what people see:
//!
//! - `10m`: so much time goes by;
//! - `silent CLUSTER`, `back CLUSTER`, `says CLUSTER BUNDLE SYNC HEALTH MESSAGE`, `well CLUSTER BUNDLE`: spokes;
//! - `twin CLUSTER`, `revoke CLUSTER`, `refuses CLUSTER WHY`, `suspend CLUSTER [BUNDLE] SPAN`: what becomes of clusters;
//! - `impaired`, `sound`: whether the hub cannot tell silence from its own trouble;
//! - `clocks differ`, `clocks agree`: those of its replicas; `leaderless SPAN`: nobody leads for so long, and then another replica does;
//! - `recovered`: the hub comes back from an older state; `tells CLUSTER`: what that holds; `goes-on`: an operator lets the hub decide again;
//! - `approve BUNDLE`, `pause BUNDLE`, `resume`, `retry BUNDLE [CLUSTER]`, `skip BUNDLE CLUSTER`, `abort`, `supersede`, `expedite`,
//!   `rollback BUNDLE COMMIT`, `unpin`, `deletions BUNDLE`: an operator.
//!
//! What stands before the first section is for people. The clusters are those that the case
//! declares. The output is the same text for the same case on every machine.

mod case;
mod fleet;
mod print;
mod steps;
mod faults;

pub use case::{Case, Commit, Word};
pub use print::print;

use std::sync::Arc;

use hub_core::source::catalog::Catalog;
use hub_render::worktree::{Offline, Role};
use hub_render::{Options, Programs, Renderer};

/// What the hub makes of a case: each commit in turn, after the last good catalog of the one
/// before.
///
/// # Errors
/// The case is not written as it should be.
pub fn run(text: &str) -> anyhow::Result<String> {
    let mut out = String::new();
    let mut last: Option<Catalog> = None;
    let case = Case::parse(text)?;
    let mut before: Option<Offline> = None;
    let mut follower = case.has_fleet.then(|| fleet::Follower::new(case.is_paced));
    for (number, commit) in (1_u32..).zip(case.commits) {
        let tree = Offline::after(&commit.snapshot, &Role::default(), last.as_ref(), &renderer());
        out.push_str(&format!("## commit {}\n", commit.words));
        match &mut follower {
            Some(follower) => follower.follow(&format!("c{number}"), &commit, &tree, &mut out)?,
            None if case.has_plans => {
                if let Some(before) = &before {
                    print::plan(before, &tree, &mut out);
                }
            }
            None => print(&tree, &mut out),
        }
        // What is stored must read back as what it was, so the way through bytes is taken here.
        last = Some(Catalog::decode(&tree.catalog().encode())?);
        anyhow::ensure!(last.as_ref() == Some(tree.catalog()), "a catalog changed on its way through bytes");
        before = Some(tree);
    }
    Ok(out)
}

/// A renderer without programs, so that a case gives the same text whatever is installed.
pub(crate) fn renderer() -> Renderer {
    let (helm, kustomize) = (Some("no-helm".into()), Some("no-kustomize".into()));
    let programs = Programs::new(Options { helm, kustomize, ..Options::default() });
    Renderer { programs: Arc::new(programs), ..Renderer::default() }
}
