//! Tracks background rendering jobs and collects their results.
//!
//! **Invariant:** a rendering is cancelled once no commit needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::stream::{SelectAll, Stream, StreamExt as _, once};
use hub_desired::desired::RenderInput;
use parking_lot::Mutex;
use proto_model::Digest;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The running jobs. `T` is the result of one rendering.
pub(super) struct Jobs<T> {
    messages: SelectAll<Messages<T>>,
    /// By job, the inputs that have no result yet.
    unfinished: BTreeMap<u64, BTreeSet<Digest>>,
    wanted: Wanted,
    next: u64,
}

type Messages<T> = Pin<Box<dyn Stream<Item = Message<T>> + Send + Sync>>;

enum Message<T> {
    Finished(u64, Box<(RenderInput, T)>),
    /// The input was cancelled, before or during its rendering.
    Skipped(u64, Digest),
    /// The job will send nothing more.
    End(u64),
}

#[derive(Debug, PartialEq)]
pub(super) enum JobEvent<T> {
    Finished(Box<(RenderInput, T)>),
    /// An input was cancelled, but is now wanted again.
    Skipped,
    /// A job ended without a result for a wanted input.
    Lost,
}

/// The inputs that are still needed. Jobs cancel all others.
#[derive(Clone, Default)]
pub(super) struct Wanted(Arc<Mutex<BTreeSet<Digest>>>);

impl Wanted {
    pub(super) fn has(&self, input: &Digest) -> bool {
        self.0.lock().contains(input)
    }
}

/// A job's sender for results.
pub(super) struct Reporter<T> {
    job: u64,
    sender: mpsc::Sender<Message<T>>,
    pub(super) wanted: Wanted,
}

impl<T> Reporter<T> {
    pub(super) fn report(&self, input: RenderInput, outcome: T) {
        self.send(Message::Finished(self.job, Box::new((input, outcome))));
    }

    pub(super) fn skip(&self, input: Digest) {
        self.send(Message::Skipped(self.job, input));
    }

    fn send(&self, message: Message<T>) {
        // The channel has capacity for every input. If it is closed, the result is not needed.
        drop(self.sender.try_send(message));
    }
}

impl<T> Default for Jobs<T> {
    fn default() -> Self {
        Self { messages: SelectAll::new(), unfinished: BTreeMap::new(), wanted: Wanted::default(), next: 0 }
    }
}

impl<T> Drop for Jobs<T> {
    fn drop(&mut self) {
        self.wanted.0.lock().clear();
    }
}

impl<T: Send + 'static> Jobs<T> {
    /// Replaces the set of wanted inputs.
    pub(super) fn want(&mut self, inputs: BTreeSet<Digest>) {
        *self.wanted.0.lock() = inputs;
    }

    pub(super) fn want_also(&mut self, inputs: impl IntoIterator<Item = Digest>) {
        self.wanted.0.lock().extend(inputs);
    }

    /// Starts a job, which ends when its reporter is dropped. Returns the job's id.
    pub(super) fn start(&mut self, inputs: impl Iterator<Item = Digest>, job: impl FnOnce(Reporter<T>)) -> u64 {
        let (id, inputs): (u64, BTreeSet<Digest>) = (self.next, inputs.collect());
        self.next += 1;
        let (sender, messages) = mpsc::channel(inputs.len().max(1));
        self.messages.push(Box::pin(ReceiverStream::new(messages).chain(once(async move { Message::End(id) }))));
        self.unfinished.insert(id, inputs);
        job(Reporter { job: id, sender, wanted: self.wanted.clone() });
        id
    }

    /// Whether a job still has inputs without a result.
    pub(super) fn is_running(&self, job: u64) -> bool {
        self.unfinished.get(&job).is_some_and(|remaining| !remaining.is_empty())
    }

    /// Whether any job is working on this input.
    pub(super) fn has(&self, input: &Digest) -> bool {
        self.unfinished.values().any(|inputs| inputs.contains(input))
    }

    /// Whether any wanted input has no result yet.
    pub(super) fn has_unfinished(&self) -> bool {
        let wanted = self.wanted.0.lock();
        self.unfinished.values().flatten().any(|input| wanted.contains(input))
    }

    /// The next event for a wanted input; pending forever if no job is running. Cancel-safe.
    pub(super) async fn next(&mut self) -> JobEvent<T> {
        loop {
            let Some(message) = self.messages.next().await else { pending().await };
            if let Some(event) = self.handle(message) {
                return event;
            }
        }
    }

    pub(super) fn next_now(&mut self) -> Option<JobEvent<T>> {
        self.next().now_or_never()
    }

    fn ended(&mut self, job: u64, input: &Digest) {
        if let Some(remaining) = self.unfinished.get_mut(&job) {
            remaining.remove(input);
        }
    }

    fn handle(&mut self, message: Message<T>) -> Option<JobEvent<T>> {
        match message {
            Message::Finished(job, finished) => {
                self.ended(job, &finished.0.digest);
                self.wanted.has(&finished.0.digest).then_some(JobEvent::Finished(finished))
            }
            Message::Skipped(job, input) => {
                self.ended(job, &input);
                self.wanted.has(&input).then_some(JobEvent::Skipped)
            }
            Message::End(job) => {
                let remaining = self.unfinished.remove(&job).unwrap_or_default();
                remaining.iter().any(|input| self.wanted.has(input)).then_some(JobEvent::Lost)
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn input(name: &str) -> RenderInput {
        RenderInput { digest: Digest::of(name.as_bytes()), bundle: name.to_owned(), ..RenderInput::default() }
    }

    fn digests(names: &str) -> impl Iterator<Item = Digest> {
        names.split(' ').map(|name| input(name).digest)
    }

    /// Starts a job whose results the test sends.
    fn start_job(jobs: &mut Jobs<u8>, names: &str) -> Reporter<u8> {
        let mut reporter = None;
        let job = jobs.start(digests(names), |given| reporter = Some(given));
        assert!(jobs.is_running(job));
        reporter.unwrap()
    }

    fn finished(name: &str, outcome: u8) -> Option<JobEvent<u8>> {
        Some(JobEvent::Finished(Box::new((input(name), outcome))))
    }

    #[test]
    fn slow_input_does_not_delay_others() {
        let mut jobs = Jobs::default();
        jobs.want(digests("slow quick other").collect());
        assert!(jobs.next_now().is_none() && !jobs.has_unfinished());
        let (first, second) = (start_job(&mut jobs, "slow quick"), start_job(&mut jobs, "other"));
        assert!(jobs.has(&input("slow").digest) && jobs.next_now().is_none());
        first.report(input("quick"), 1);
        second.report(input("other"), 2);
        let mut events = [jobs.next_now(), jobs.next_now()].map(|event| match event {
            Some(JobEvent::Finished(finished)) => (finished.0.bundle, finished.1),
            _ => Default::default(),
        });
        events.sort();
        assert_eq!(events, [("other".to_owned(), 2), ("quick".to_owned(), 1)]);
        assert!(jobs.has_unfinished() && !jobs.has(&input("quick").digest));
        assert!(jobs.is_running(0) && !jobs.is_running(1));
        first.report(input("slow"), 3);
        drop((first, second));
        assert_eq!(jobs.next_now(), finished("slow", 3));
        assert!(jobs.next_now().is_none() && !jobs.has_unfinished());
    }

    #[test]
    fn unwanted_inputs_are_cancelled_and_not_reported() {
        let mut jobs = Jobs::default();
        jobs.want(digests("old kept").collect());
        let reporter = start_job(&mut jobs, "old kept");
        jobs.want(digests("kept").collect());
        jobs.want_also(digests("new"));
        assert!(!reporter.wanted.has(&input("old").digest) && reporter.wanted.has(&input("new").digest));
        assert!(jobs.has(&input("old").digest));
        reporter.skip(input("old").digest);
        reporter.report(input("kept"), 2);
        assert_eq!(jobs.next_now(), finished("kept", 2));
        assert!(!jobs.has_unfinished() && !jobs.has(&input("old").digest));
        // A skipped input that is wanted by the time the message is read yields `Skipped`.
        jobs.want(digests("again").collect());
        start_job(&mut jobs, "again").skip(input("again").digest);
        assert_eq!(jobs.next_now(), Some(JobEvent::Skipped));
        let wanted = reporter.wanted.clone();
        drop(jobs);
        assert!(!wanted.has(&input("kept").digest), "dropping the tracker cancels everything");
    }

    #[test]
    fn failed_job_reports_lost_inputs() {
        let mut jobs = Jobs::default();
        jobs.want(digests("a b").collect());
        let reporter = start_job(&mut jobs, "a b c");
        reporter.report(input("a"), 1);
        drop(reporter);
        assert_eq!(jobs.next_now(), finished("a", 1));
        assert_eq!(jobs.next_now(), Some(JobEvent::Lost));
        assert!(jobs.next_now().is_none() && !jobs.has(&input("b").digest));
    }
}
