//! The parts of the rules that a test can switch off, to show that a guarantee needs each.

macro_rules! rules {
    ($($name:ident),* $(,)?) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Rule {
            $($name),*
        }

        impl Rule {
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

rules! {
    // 1. Every change is a release.
    EveryChange, Reverts, ForcePushes,
    // 2. Waves are a pipeline.
    WaveOrder, Approvals, NotTwice,
    // 3. A wave passes on evidence.
    Soak, MetricGates, Witness, EmptyStages, LeavesAbsent, OneFirst,
    // 4. Doubt holds.
    EarlierDoubt, LastingDoubt, TroubledFirst,
    // 5. A cluster moves forward.
    Pauses, Freezes, Windows, Obstacles, Slots, OneUnconfirmed,
    // 6. Only a rollback moves a cluster back.
    Withdrawals, Rollbacks,
    // 7. A stop lasts until its cause is touched.
    FailureStops, PersonStops,
    // 8. What belongs together is declared.
    Dependencies, Suspects,
    // 9. Names and owners come from Git's head.
    Renames, Owners,
    // 10. A restore adopts, and asks.
    Restores,
}
