//! The root of the facts: the applications, and what is known about the clusters apart from them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::application::Application;
use super::applications::Applications;
use super::clusters::{Clusters, Shared, Union};
use super::column::Column;
use super::deployments::{Flag, Verdict};
use crate::policy::{Grouping, Selector};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hub {
    /// The caller keeps it up to date.
    pub sites: Column<Site>,
    pub labels: Labels,
    pub applications: Applications,
    /// The hub has been restored, and nobody has run `hub resume`.
    pub awaits_resume: bool,
}

/// A property of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Site {
    /// Its spoke has joined, and does not only observe.
    Managed,
    Online,
}

/// The meaning that Git's head gives to the selectors and groupings of all stored policies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Labels {
    pub(crate) selected: Arc<Column<Selector>>,
    pub(crate) groups: BTreeMap<Grouping, Arc<[Shared]>>,
}

impl Labels {
    pub(crate) fn select(&self, selector: &Selector) -> &Clusters {
        self.selected.get(selector)
    }

    pub(crate) fn groups(&self, grouping: Option<&Grouping>) -> impl Iterator<Item = &Clusters> + Clone {
        let groups = grouping.and_then(|grouping| self.groups.get(grouping));
        groups.into_iter().flat_map(|groups| groups.iter()).map(|shared| &*shared.0)
    }
}

impl Hub {
    /// The application's places in which one of its dependencies does not work.
    #[must_use]
    pub fn lacking_dependency(&self, app: &Application) -> Clusters {
        let dependencies =
            app.header.needs.iter().filter_map(|id| self.applications.find(*id)).filter(|other| other.id != app.id);
        let down = dependencies.map(|other| {
            let own = &other.deployments;
            other.beside(&(own.with_verdict(Verdict::Starting) | own.with_verdict(Verdict::Failing)), app)
        });
        down.union()
    }

    /// The application's places in which a dependency, or an application with `watch: all`, is soaking.
    #[must_use]
    pub fn beside_soak(&self, app: &Application) -> Clusters {
        let can_break = |other: &&Application| {
            other.id != app.id && (other.header.declaration.watches_all || app.header.needs.contains(&other.id))
        };
        let soaks = self.applications.iter().filter(can_break).map(|other| {
            let own = &other.deployments;
            other.beside(&((own.at_least(0) & own.with_verdict(Verdict::Passing)) - own.with_flag(Flag::Passed)), app)
        });
        soaks.union()
    }

    /// The application that has this name in Git's head, or had it last.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Application> {
        self.applications.iter().find(|app| app.header.declaration.name == name)
    }
}
