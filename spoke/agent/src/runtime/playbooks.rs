//! Starts and cancels the playbook runs of a host spoke.

use spoke_ansible::Runner;
use spoke_core::agent::Event;
use spoke_core::port::playbook::PlaybookRun;
use tokio::sync::oneshot;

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
            let output = Box::pin(runner.run(run, async { drop(cancelled.await) })).await;
            Event::PlaybookEnded(output).into()
        });
    }

    pub(crate) fn cancel(&mut self) {
        self.cancel = None;
    }
}
