//! The nodes that cannot run or take Pods.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::object::health::conditions::Conditions;
use crate::object::health::text;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UnusableNodes {
    pub(crate) not_ready: BTreeSet<String>,
    cordoned: BTreeSet<String>,
}

impl UnusableNodes {
    pub(crate) fn add(&mut self, node: &Json) {
        let name = text(node, "/metadata/name").to_owned();
        if Conditions::of(node).get("Ready").is_some_and(|ready| ready.status != "True") {
            self.not_ready.insert(name);
        } else if node["spec"]["unschedulable"] == true {
            self.cordoned.insert(name);
        }
    }

    /// Names one of them.
    pub(crate) fn describe(&self) -> Option<String> {
        let not_ready = self.not_ready.first().map(|name| format!("node {name} is NotReady"));
        not_ready.or_else(|| self.cordoned.first().map(|name| format!("node {name} is cordoned")))
    }
}
