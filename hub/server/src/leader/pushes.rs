//! Copies the authors and subjects of a push from its head's notes into the log, for the history.

use std::sync::Arc;

use hub_core::state::Fleet;
use hub_core::state::command::{Command, PushedCommit};
use hub_desired::feature::Feature;
use tokio::task::spawn_blocking;

use crate::storage::BodyCache;
use crate::storage::commit_notes::pushed_with;

/// A head whose notes cannot be read is published without them.
pub(super) async fn add_commits(commands: &mut [Command], fleet: &Fleet, bodies: &Arc<BodyCache>) {
    for command in commands {
        let Command::Publish(publish) = command else { continue };
        let accepted = fleet.sources().get(&publish.source).and_then(|source| source.head.as_ref());
        if !fleet.supports(Feature::CommitHistory) || accepted.is_some_and(|head| head.commit == publish.commit) {
            continue;
        }
        let (bodies, digest) = (Arc::clone(bodies), publish.defects);
        let Ok(Some(stored)) = spawn_blocking(move || bodies.defects(&digest)).await else { continue };
        let notes = pushed_with(&stored.commits, &publish.commit);
        publish.push.is_incomplete = accepted.is_some() && notes.iter().any(|note| !note.is_contiguous);
        publish.add_commits(notes.iter().map(|note| PushedCommit {
            id: note.id.clone(),
            author: note.author.clone(),
            subject: note.subject.clone(),
            unix_secs: note.unix_secs,
        }));
    }
}
