//! A team's month as data, and its generator. The simulator, the tests with real processes and the model of the release
//! rules all play these months.
//!
//! A [`Month`] is a setup and a list of [`Action`]s. Any part of the list is a valid month too, which is what lets
//! [`shrink`] work.

mod action;
pub mod command;
mod generator;
pub mod git;
mod rng;
pub mod setup;
mod shrink;

pub use action::{Action, Edit, Place};
pub use rng::Rng;
pub use shrink::shrink;

use git::{Cluster, Env, Labels, Tree};
use setup::Setup;

/// The first five exist from the start.
pub const CLUSTERS: [Cluster; 7] = ["dev", "stg", "store1", "store2", "store3", "store4", "store5"];
const FIRST_CLUSTERS: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub struct Month {
    pub setup: Setup,
    pub actions: Vec<Action>,
}

#[must_use]
pub fn first_tree(setup: &Setup) -> Tree {
    let labels = [
        Labels { env: Env::Dev, ..Labels::STORE },
        Labels { env: Env::Staging, ..Labels::STORE },
        Labels { is_canary: true, ..Labels::STORE },
        Labels::STORE,
        Labels { region: "us", ..Labels::STORE },
    ];
    let mut tree = Tree { clusters: CLUSTERS.into_iter().zip(labels).collect(), ..Tree::default() };
    tree.apps[0].has_config_map = setup.db.is_some();
    tree
}
