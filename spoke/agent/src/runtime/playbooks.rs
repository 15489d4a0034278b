//! Starts and cancels the playbook runs of a host spoke.

use std::time::Instant;

use spoke_ansible::Runner;
use spoke_core::agent::Event;
use spoke_core::port::playbook::{End, PlaybookRun};
use tokio::sync::oneshot;
use tracing::info;

use super::executor::Executor;

#[derive(Default)]
pub(crate) struct Playbooks {
    /// `None` in a Kubernetes spoke, whose agent asks for no runs.
    runner: Option<Runner>,
    /// Dropping it cancels the current run.
    cancel: Option<oneshot::Sender<()>>,
}

impl Playbooks {
    pub(crate) fn new(runner: Option<Runner>) -> Self {
        Self { runner, cancel: None }
    }

    pub(crate) fn start(&mut self, executor: &mut Executor, run: PlaybookRun) {
        let Some(runner) = self.runner.clone() else { return };
        let (cancel, cancelled) = oneshot::channel();
        self.cancel = Some(cancel);
        executor.spawn(|_| async move {
            let (bundle, started) = (run.bundle.clone(), Instant::now());
            let output = Box::pin(runner.run(run, async { drop(cancelled.await) })).await;
            // The output's text may hold secrets. The agent masks it, and logs failures as Events.
            let is_ok = output.end == End::Finished && output.hosts.values().all(|host| host.failure.is_none());
            info!(
                bundle,
                is_ok,
                hosts = output.hosts.len(),
                millis = started.elapsed().as_millis(),
                "the playbook ended"
            );
            Event::PlaybookEnded(output).into()
        });
    }

    pub(crate) fn cancel(&mut self) {
        self.cancel = None;
    }
}
