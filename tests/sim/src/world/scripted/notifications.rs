//! Finds the notifications about the present moment, on a copy of the hub's state.

use std::sync::{Arc, LazyLock};

use hub_core::state::command::{Command, Entry};
use hub_core::state::notifications::{Change, Notify, StatusState, Subject};
use hub_desired::source::catalog::{API_VERSION, Cache, parse_within};
use hub_desired::source::tree::{File, Mode, Snapshot};
use hub_views::notifications::{Scan, Subscriptions, scan};
use proto_model::Digest;

use crate::guarantees::git::commit_id;
use crate::world::World;
use crate::world::replica::Replica;

static SUBSCRIPTIONS: LazyLock<Subscriptions> = LazyLock::new(|| {
    let documents = [
        ("Receiver", "chat", "{type: slack, credentials: c}"),
        ("Receiver", "git", "{type: gitea, address: 'https://git.example', credentials: c, repository: o/r}"),
        ("Notification", "chat", "{receiver: chat, events: [started, awaitingApproval, paused, succeeded, failed]}"),
        ("Notification", "git", "{receiver: git}"),
    ];
    let text = documents
        .map(|(kind, name, spec)| {
            format!("apiVersion: {API_VERSION}\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n---\n")
        })
        .concat();
    let file = File { id: text.clone(), mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) };
    let snapshot = Snapshot { files: [("drover.yaml".to_owned(), file)].into(), ..Snapshot::default() };
    let parsed = parse_within(&snapshot, "main", None, None, &mut Cache::default());
    Subscriptions::new("main", &(&parsed.catalog).into(), |_| None)
});

impl World {
    /// Whether the commit status of the head would be a success; `None` while the hub sends none.
    pub(super) fn is_commit_green(&self) -> Option<bool> {
        let head = commit_id(self.script.source.head.number);
        self.unreported_changes()?.into_iter().rev().find_map(|change| match change {
            Change::Queue(message, _) if message.commit == head => match message.subject {
                Subject::Status { state, .. } => Some(state == StatusState::Success),
                _ => None,
            },
            _ => None,
        })
    }

    /// A first scan reports nothing from the past, so it only marks the source as known.
    fn unreported_changes(&self) -> Option<Vec<Change>> {
        let mut fleet = self.hub.committed.clone();
        let now_unix_millis = fleet.at_unix_millis();
        let read_defects = &|_: &Digest| Some(self.script.source.defects.clone());
        let next = |fleet: &hub_core::state::Fleet| {
            scan(&Scan { fleet, replica: &Replica(self), subscriptions: &SUBSCRIPTIONS, read_defects, now_unix_millis })
        };
        let Notify::Record { version, mut changes } = next(&fleet)? else { return None };
        changes.retain(|change| matches!(change, Change::Source(..)));
        let commands = vec![Command::Notify(Notify::Record { version, changes })];
        fleet.apply(&Entry { parent: fleet.revision(), at_unix_millis: now_unix_millis, commands }).ok()?;
        let Notify::Record { changes, .. } = next(&fleet)? else { return None };
        Some(changes)
    }
}
