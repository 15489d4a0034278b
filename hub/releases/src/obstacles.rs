//! The rules' questions to their caller. The answers need the content itself, a calendar or the holds of the hub.

use crate::facts::{Application, Clusters, Release, Version};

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

/// Each answer is a part of `among`. Plan again when one changes.
pub trait Obstacles {
    /// The clusters that the obstacle keeps from the version. It must find one for those whose content is unknown.
    fn find(&self, obstacle: Obstacle, app: &Application, to: (Direction, Version), among: &Clusters) -> Clusters;

    fn suspended(&self, app: &Application, among: &Clusters) -> Clusters;

    fn frozen(&self, app: &Application, among: &Clusters) -> Clusters;

    /// The clusters in which that wave of the release may not start an update now.
    fn outside_window(&self, app: &Application, wave: (&Release, usize), among: &Clusters) -> Clusters;
}

/// For a caller that moves no cluster, or has none of these.
pub struct NoObstacles;

impl Obstacles for NoObstacles {
    fn find(&self, _: Obstacle, _: &Application, _: (Direction, Version), _: &Clusters) -> Clusters {
        Clusters::new()
    }

    fn suspended(&self, _: &Application, _: &Clusters) -> Clusters {
        Clusters::new()
    }

    fn frozen(&self, _: &Application, _: &Clusters) -> Clusters {
        Clusters::new()
    }

    fn outside_window(&self, _: &Application, _: (&Release, usize), _: &Clusters) -> Clusters {
        Clusters::new()
    }
}
