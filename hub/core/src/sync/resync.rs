//! Compares a spoke's assignments with those of a recovered hub, and builds the commands that make the hub adopt them.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use proto_model::assign::Entry;
use proto_model::delta::Recount;
use proto_model::{Digest, Variables, limits};

use super::target::Target;
use crate::state::Fleet;
use crate::state::command::{ResyncedBundle, ResyncedCluster};

/// Keeps each command below the size limit of an entry.
const BUNDLES_PER_COMMAND: usize = 100;
const _: () = assert!(BUNDLES_PER_COMMAND * 512 < limits::ENTRY_BYTES_MAX);

pub trait Bodies {
    fn variables(&self, digest: &Digest) -> Option<Arc<Variables>>;
    /// Whether a variant and all its objects are stored.
    fn has_variant(&self, digest: &Digest) -> bool;
    /// An object list that spokes reported for a lost variant.
    fn reported_identities(&self, digest: &Digest) -> Option<Arc<Identities>>;
}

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
    /// Encoded variable tables that the commands refer to.
    pub variables: Vec<Vec<u8>>,
    /// Encoded object lists of lost variants that the commands refer to.
    pub identities: Vec<Vec<u8>>,
}

#[must_use]
pub fn compare(fleet: &Fleet, spoke: Spoke<'_>, reported: Vec<Recount>, bodies: &impl Bodies) -> Difference {
    let known = fleet.clusters().get(spoke.cluster);
    // If a variable table is missing, adopt every assignment from the spoke.
    let target = known.and_then(|known| Target::of(fleet, known, |digest| bodies.variables(digest)));
    let entries = target.unwrap_or_default().entries();
    let names: BTreeSet<&str> = reported.iter().map(|one| &*one.bundle).collect();
    let recorded = known.map(|known| fleet.delivery().bundles_in(known)).unwrap_or_default();
    let gone = recorded.into_iter().filter(|name| !names.contains(name)).map(str::to_owned).collect();
    let (mut held, mut tables, mut lists) = (Vec::new(), Vec::new(), Vec::new());
    for Recount { bundle, entry, objects, orphans } in reported {
        let is_lost = matches!(&entry, Entry::Run(run) if !bodies.has_variant(&run.variant));
        if !is_lost && entries.get(&bundle).is_some_and(|known| known.digest() == entry.digest()) {
            continue;
        }
        held.push(match entry {
            Entry::Remove(permit) => ResyncedBundle { bundle, run: None, permit, objects: None },
            Entry::Run(run) => {
                let pair = Pair { variant: run.variant, variables: add(&mut tables, run.variables.encode()) };
                let mut all = Identities { objects, orphans };
                if let Some(before) =
                    fleet.lost().get(&pair).and_then(|reported| bodies.reported_identities(reported.as_ref()?))
                {
                    all.join(&before);
                }
                let objects = is_lost.then(|| add(&mut lists, all.encode()));
                ResyncedBundle { bundle, run: Some(pair), permit: run.permit, objects }
            }
        });
    }
    Difference { commands: commands(held, gone, spoke), variables: tables, identities: lists }
}

fn add(bodies: &mut Vec<Vec<u8>>, body: Vec<u8>) -> Digest {
    let digest = Digest::of(&body);
    bodies.push(body);
    digest
}

fn commands(mut held: Vec<ResyncedBundle>, mut gone: Vec<String>, spoke: Spoke<'_>) -> Vec<ResyncedCluster> {
    let mut all = Vec::new();
    loop {
        let rest =
            (held.split_off(held.len().min(BUNDLES_PER_COMMAND)), gone.split_off(gone.len().min(BUNDLES_PER_COMMAND)));
        let is_last = rest.0.is_empty() && rest.1.is_empty();
        let Spoke { cluster, session, generation } = spoke;
        all.push(ResyncedCluster { cluster: cluster.to_owned(), session, generation, held, gone, is_last });
        if is_last {
            return all;
        }
        (held, gone) = rest;
    }
}

#[cfg(test)]
mod tests {
    use proto_model::Permit;

    use super::*;

    #[test]
    fn splits_many_bundles_and_marks_the_last_command() {
        let one =
            |n| ResyncedBundle { bundle: format!("main/b{n}"), run: None, permit: Permit::default(), objects: None };
        let spoke = Spoke { cluster: "a", session: 3, generation: 7 };
        let all = commands((0..250).map(one).collect(), vec!["main/gone".into()], spoke);
        let sizes: Vec<(usize, usize, bool)> =
            all.iter().map(|part| (part.held.len(), part.gone.len(), part.is_last)).collect();
        assert_eq!(sizes, [(100, 1, false), (100, 0, false), (50, 0, true)]);
        assert_eq!(commands(Vec::new(), Vec::new(), spoke).len(), 1, "an unchanged cluster still needs a command");
    }
}
