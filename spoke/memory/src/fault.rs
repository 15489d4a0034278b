//! Fault injection for tests: failing requests, stuck workloads and an unreachable API server.

use proto_model::{GroupKind, Identity};
use spoke_core::port::{Failure, Reason};

use crate::state::{Script, State, fail};

/// The type of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Discover,
    Get,
    Apply,
    /// A dry-run apply.
    DryRun,
    Delete,
    /// A JSON merge patch.
    Patch,
    /// Creating a namespace if it is missing.
    Namespace,
    /// Listing the contents of a namespace or CRD.
    Contents,
    List,
}

/// Makes matching requests fail. A filter that is `None` or empty matches everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub verbs: Vec<Verb>,
    pub kind: Option<GroupKind>,
    pub namespace: Option<String>,
    pub name: Option<String>,
    /// How many requests fail; unlimited if `None`.
    pub times: Option<u32>,
    pub failure: Failure,
}

impl Fault {
    /// A fault that matches every request. Set its fields to narrow it.
    #[must_use]
    pub fn of(reason: Reason) -> Self {
        Self {
            verbs: Vec::new(),
            kind: None,
            namespace: None,
            name: None,
            times: None,
            failure: fail(reason, format!("{reason:?}, injected by the test")),
        }
    }

    fn matches(&self, verb: Verb, identity: &Identity) -> bool {
        (self.verbs.is_empty() || self.verbs.contains(&verb))
            && self.kind.as_ref().is_none_or(|kind| *kind == identity.kind)
            && self.namespace.as_ref().is_none_or(|namespace| *namespace == identity.namespace)
            && self.name.as_ref().is_none_or(|name| *name == identity.name)
    }
}

impl State {
    /// Adds a fault. The first fault that matches a request applies.
    pub fn inject_fault(&mut self, fault: Fault) {
        self.faults.push(fault);
    }

    /// Removes all faults.
    pub fn clear_faults(&mut self) {
        self.faults.clear();
    }

    /// Sets how a workload behaves from its next change on. With `None` it becomes ready.
    pub fn set_script(&mut self, identity: Identity, script: Option<Script>) {
        match script {
            Some(script) => self.scripts.insert(identity.clone(), script),
            None => self.scripts.remove(&identity),
        };
        self.timers.insert((0, identity));
    }

    /// Watches fail while the API server is unreachable, and restart when it is reachable again.
    pub fn set_reachable(&mut self, reachable: bool) {
        if self.reachable != reachable {
            self.reachable = reachable;
            self.reachability_changed();
        }
    }

    /// Returns the failure to inject into a request, if any.
    pub(crate) fn check_faults(&mut self, verb: Verb, identity: &Identity) -> Result<(), Failure> {
        if !self.reachable {
            return Err(unreachable());
        }
        let Some(at) = self.faults.iter().position(|fault| fault.matches(verb, identity)) else {
            return Ok(());
        };
        let failure = self.faults[at].failure.clone();
        if let Some(times) = &mut self.faults[at].times {
            *times = times.saturating_sub(1);
            if *times == 0 {
                self.faults.remove(at);
            }
        }
        Err(failure)
    }
}

pub(crate) fn unreachable() -> Failure {
    fail(Reason::Unreachable, "cannot reach the API server: connection refused")
}
