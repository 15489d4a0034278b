//! Measures commands, and cuts moves down to the size of a log entry.

use crate::limits;
use crate::state::command::{BundleMoves, Command};
use crate::state::rollout::Step;

pub(super) fn encoded_bytes(command: &Command) -> usize {
    let mut bytes = Vec::new();
    // Serializing plain data to memory cannot fail.
    let _ = ciborium::into_writer(command, &mut bytes);
    bytes.len()
}

pub(super) fn moves_bytes(moves: &BundleMoves) -> usize {
    encoded_bytes(&Command::Move(moves.clone()))
}

/// Drops the same clusters from every bundle of a group, and then the last steps, until it fits into an entry. The next
/// plan produces them again.
pub(super) fn shrink(mut group: Vec<BundleMoves>) -> Vec<BundleMoves> {
    loop {
        let all = group.iter().fold(roaring::RoaringBitmap::new(), |all, one| all | &one.clusters.0);
        let fits = group.iter().map(moves_bytes).sum::<usize>() + 512 <= bytes_allowed(&group);
        if fits || all.is_empty() && group.iter().all(|moves| moves.steps.len() <= 1) {
            return group;
        }
        if all.is_empty() {
            group.iter_mut().for_each(halve_steps);
            continue;
        }
        let half = all.len() / 2;
        let keep: roaring::RoaringBitmap = all.iter().take(usize::try_from(half).unwrap_or_default()).collect();
        for moves in &mut group {
            moves.permits.retain(|(cluster, ..)| keep.contains(*cluster));
            moves.clusters.0 &= &keep;
            moves.keeps_objects.0 &= &keep;
            moves.transfers.0 &= &keep;
            moves.new_owners.values_mut().for_each(|clusters| clusters.0 &= &keep);
            moves.new_owners.retain(|_, clusters| !clusters.is_empty());
            moves.orphans.0 &= &keep;
            // Their permits were dropped above.
            moves.head_starts.0.clear();
            moves.fallbacks.clear();
            moves.causes.clear();
        }
    }
}

/// Keeps the first steps. A rollout that passes many groups at once lists the members of each.
fn halve_steps(moves: &mut BundleMoves) {
    moves.steps.truncate(moves.steps.len().div_ceil(2));
    moves.head_starts.0.clear();
    moves.fallbacks.clear();
    moves.permits.clear();
    let fails = |step: &Step, cluster| matches!(step, Step::Fail(failed) if failed.contains(cluster));
    moves.causes.retain(|(cluster, _)| moves.steps.iter().any(|step| fails(step, *cluster)));
}

/// The guard's holds replace the previous ones, so they cannot be split. At up to two bytes per cluster they can fill an
/// entry, which may then grow by their size.
fn bytes_allowed(group: &[BundleMoves]) -> usize {
    let held = group.iter().flat_map(|moves| &moves.held);
    let bytes: usize = held.map(|(_, clusters)| clusters.0.serialized_size() + 16).sum();
    limits::ENTRY_BYTES_MAX + if bytes > limits::ENTRY_BYTES_MAX / 2 { bytes } else { 0 }
}

#[cfg(test)]
mod tests {
    use hub_desired::goal::Bits;
    use hub_desired::waves::WaveGroup;

    use super::*;

    /// Every twentieth cluster of the largest fleet.
    fn region(first: u32) -> Bits {
        Bits((first..limits::CLUSTERS_MAX as u32).step_by(20).collect())
    }

    #[test]
    fn steps_through_the_largest_fleet_are_split_and_precede_the_moves() {
        let enter = |number: u32| Step::Enter(WaveGroup { wave: 0, group: number.to_string() }, region(number));
        let moves = BundleMoves { clusters: region(19), steps: (0..20).map(enter).collect(), ..BundleMoves::default() };
        let first = BundleMoves { steps: (0..10).map(enter).collect(), ..BundleMoves::default() };
        assert!(moves_bytes(&first) < limits::ENTRY_BYTES_MAX);
        assert_eq!(shrink(vec![moves]), [first]);
    }

    #[test]
    fn holds_of_the_largest_fleet_stay_whole_and_leave_room_for_moves() {
        let held = (1..20).map(|number| (u64::from(number), region(number))).collect();
        let moves = BundleMoves { clusters: region(0), held, ..BundleMoves::default() };
        assert!((limits::ENTRY_BYTES_MAX..limits::LARGE_ENTRY_BYTES_MAX).contains(&moves_bytes(&moves)));
        assert_eq!(shrink(vec![moves.clone()]), [moves]);
    }
}
