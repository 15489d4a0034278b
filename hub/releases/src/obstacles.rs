//! What only the caller can know about a cluster and some content, because it takes the content itself.

use crate::facts::{Application, Clusters, Version};

/// Why a cluster cannot get some content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// It lacks a value, or its spoke is too old or of the wrong kind. Its wave goes on without it.
    Unfit,
    /// The hub is still rendering for it, or it is pulling images. That ends by itself.
    Preparing,
    /// The deletion guard or `may.rollouts` needs a person.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    Back,
    Forward,
}

pub trait Obstacles {
    /// Those of the clusters that the obstacle keeps from the version. Plan again when an answer changes.
    fn find(&self, obstacle: Obstacle, app: &Application, to: (Direction, Version), among: &Clusters) -> Clusters;
}

/// For a caller that moves no cluster, or has no such content.
pub struct NoObstacles;

impl Obstacles for NoObstacles {
    fn find(&self, _: Obstacle, _: &Application, _: (Direction, Version), _: &Clusters) -> Clusters {
        Clusters::new()
    }
}
