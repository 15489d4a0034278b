//! The workload with stages.

use super::World;

impl World {
    /// A world without faults or random commits, whose stages `b0`, `b1` and so on have these soak times.
    #[must_use]
    pub fn with_pipeline(seed: u64, soaks_minutes: &[u64]) -> Self {
        let mut world = Self::new(seed, None, false);
        world.repo.has_stages = true;
        world.repo.set_pipeline(soaks_minutes);
        world.stop_faults();
        world
    }

    /// Links the random bundles into a pipeline.
    pub(crate) fn add_stages(&mut self) {
        self.repo.has_stages = true;
        self.operators.promotes = true;
    }

    /// Commits a change to every stage, and returns the commit.
    pub fn release(&mut self) -> String {
        self.repo.release();
        self.repo.commit_id()
    }
}
