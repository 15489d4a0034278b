//! Compares a spoke's assignments with those of a recovered hub, and builds the commands that make the hub adopt them.

use std::collections::BTreeMap;

use hub_delivery::BodyKind;
use hub_delivery::facts::Recounted;
use proto_model::delta::Recount;
use proto_model::suspend::Suspensions;
use proto_model::{Digest, limits};

use crate::state::Fleet;
use crate::state::command::{ResyncedCluster, ReturnedSuspension};

/// Keeps each command below the size limit of an entry.
const COMMAND_BYTES_MAX: usize = 100 * BUNDLE_BYTES;
/// An assignment without the objects of its permit, or a name.
const BUNDLE_BYTES: usize = 512;
const SUSPENSION_BYTES: usize = 800;
/// For the actor and the reason of a returned suspension.
const TEXT_BYTES_MAX: usize = 256;
const _: () = assert!(COMMAND_BYTES_MAX < limits::ENTRY_BYTES_MAX);
const _: () = assert!(limits::SUSPENSIONS_PER_CLUSTER_MAX * SUSPENSION_BYTES <= COMMAND_BYTES_MAX);

#[derive(Clone, Copy, Debug)]
pub struct Spoke<'a> {
    pub cluster: &'a str,
    pub session: u64,
    /// The generation in its Hello.
    pub generation: u64,
}

#[derive(Debug)]
pub struct Difference {
    /// In log order. There is always at least one, because an unchanged cluster must be marked as resynchronized too.
    pub commands: Vec<ResyncedCluster>,
    /// The variable tables and object lists to store before the commands.
    pub bodies: BTreeMap<Digest, (BodyKind, Vec<u8>)>,
}

/// `has_variant` says whether a variant and all its objects are stored.
#[must_use]
pub fn compare(
    fleet: &Fleet,
    spoke: Spoke<'_>,
    mut reported: Vec<Recount>,
    suspensions: Suspensions,
    has_variant: impl Fn(&Digest) -> bool,
) -> Difference {
    let mut bodies = BTreeMap::new();
    let store = |kind, body: Vec<u8>| {
        let digest = Digest::of(&body);
        bodies.insert(digest, (kind, body));
        digest
    };
    let (held, gone) = match fleet.clusters().get(spoke.cluster) {
        Some(known) => {
            // An observer does not run what it only compares with.
            reported.retain(|recount| !known.observing || !recount.objects.is_empty());
            fleet.delivery().compare_recounts(known.number, reported, has_variant, store)
        }
        None => Default::default(),
    };
    // A table that the hub has already is stored again only if it was lost.
    let is_named = |digest: &Digest| {
        held.iter().any(|one| one.objects == Some(*digest) || one.run.is_some_and(|pair| pair.variables == *digest))
    };
    bodies.retain(|digest, _| is_named(digest) || fleet.lost().contains(digest));
    Difference { commands: commands(held, gone, suspensions, spoke), bodies }
}

/// The commands of one resync.
struct Parts {
    empty: ResyncedCluster,
    full: Vec<ResyncedCluster>,
    last: ResyncedCluster,
    last_bytes: usize,
}

impl Parts {
    fn with_room(&mut self, bytes: usize) -> &mut ResyncedCluster {
        if self.last_bytes > 0 && self.last_bytes + bytes > COMMAND_BYTES_MAX {
            self.full.push(std::mem::replace(&mut self.last, self.empty.clone()));
            self.last_bytes = 0;
        }
        self.last_bytes += bytes;
        &mut self.last
    }
}

fn commands(
    held: Vec<Recounted>,
    gone: Vec<String>,
    suspensions: Suspensions,
    spoke: Spoke<'_>,
) -> Vec<ResyncedCluster> {
    let Spoke { cluster, session, generation } = spoke;
    let empty = ResyncedCluster { cluster: cluster.to_owned(), session, generation, ..ResyncedCluster::default() };
    let mut parts = Parts { last: empty.clone(), empty, full: Vec::new(), last_bytes: 0 };
    let abridge = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ");
    for (scope, one) in suspensions {
        let (actor, reason) = (abridge(&one.by), abridge(&one.reason));
        let returned = ReturnedSuspension { id: one.id, remaining_millis: one.remaining_millis, actor, reason };
        parts.with_room(SUSPENSION_BYTES).suspensions.insert(scope, returned);
    }
    for one in held {
        let part = parts.with_room(
            BUNDLE_BYTES + one.permit.keep.iter().map(|object| object.to_string().len() + 64).sum::<usize>(),
        );
        part.lost.extend(one.objects.and(one.run).map(|pair| pair.variant));
        part.held.push(one);
    }
    gone.into_iter().for_each(|name| parts.with_room(BUNDLE_BYTES).gone.push(name));
    parts.full.push(ResyncedCluster { is_last: true, ..parts.last });
    parts.full
}

#[cfg(test)]
mod tests {
    use proto_model::Permit;

    use super::*;

    #[test]
    fn splits_many_bundles_and_marks_the_last_command() {
        let one = |n| Recounted { bundle: format!("main/b{n}"), run: None, permit: Permit::default(), objects: None };
        let spoke = Spoke { cluster: "a", session: 3, generation: 7 };
        let all = commands((0..250).map(one).collect(), vec!["main/gone".into()], Suspensions::new(), spoke);
        let sizes: Vec<(usize, usize, bool)> =
            all.iter().map(|part| (part.held.len(), part.gone.len(), part.is_last)).collect();
        assert_eq!(sizes, [(100, 0, false), (100, 0, false), (50, 1, true)]);
        let unchanged = commands(Vec::new(), Vec::new(), Suspensions::new(), spoke);
        assert_eq!(unchanged.len(), 1, "an unchanged cluster still needs a command");
    }
}
