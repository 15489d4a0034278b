//! Lists the scenarios. A scenario's name must not contain the words that it expects in a message.

mod bad_updates;
mod charts;
mod hidden_faults;
mod logs;
mod on_call;
mod outages;
mod prepull;
mod slow_starts;
mod variables;
mod workloads;

use anyhow::Result;

use crate::bundle::Bundle;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    Nothing,
    /// The node of `testkube node`, which can reach a server of the test.
    OwnNode,
    /// The run with the packages, because it tests them or is slow.
    Packages,
    /// The packages, and no other scenario at the same time or later.
    HubRestart,
}

type Run = Box<dyn FnOnce(&Bundle<'_>) -> Result<()> + Send>;

pub(crate) struct Scenario {
    pub(crate) name: String,
    pub(crate) needs: Needs,
    pub(crate) run: Run,
}

impl Scenario {
    pub(crate) fn new(name: &str, needs: Needs, run: impl FnOnce(&Bundle<'_>) -> Result<()> + Send + 'static) -> Self {
        Self { name: name.to_owned(), needs, run: Box::new(run) }
    }
}

pub(crate) fn all() -> Vec<Scenario> {
    let groups = [
        bad_updates::all(),
        outages::all(),
        hidden_faults::all(),
        slow_starts::all(),
        workloads::all(),
        logs::all(),
        on_call::all(),
        prepull::all(),
        variables::all(),
        charts::all(),
    ];
    groups.into_iter().flatten().collect()
}
