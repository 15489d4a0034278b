//! Tracks background rendering jobs and collects their results.
//!
//! **Invariant:** a rendering is cancelled once no commit needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt as _;
use futures::stream::{SelectAll, Stream, StreamExt as _, once};
use hub_core::desired::RenderInput;
use proto_model::Digest;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The running jobs. `T` is the result of one rendering.
pub(super) struct UnderWay<T> {
    words: SelectAll<Words<T>>,
    /// By job, the inputs that have no result yet.
    works: BTreeMap<u64, BTreeSet<Digest>>,
    wanted: Wanted,
    next: u64,
}

type Words<T> = Pin<Box<dyn Stream<Item = Word<T>> + Send + Sync>>;

enum Word<T> {
    Over(u64, Box<(RenderInput, T)>),
    /// The input was cancelled, before or during its rendering.
    Skipped(u64, Digest),
    /// The job will send nothing more.
    End(u64),
}

#[derive(Debug, PartialEq)]
pub(super) enum Came<T> {
    Over(Box<(RenderInput, T)>),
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
        self.lock().contains(input)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<Digest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A job's sender for results.
pub(super) struct Teller<T> {
    work: u64,
    sender: mpsc::Sender<Word<T>>,
    pub(super) wanted: Wanted,
}

impl<T> Teller<T> {
    pub(super) fn tell(&self, input: RenderInput, became: T) {
        self.say(Word::Over(self.work, Box::new((input, became))));
    }

    pub(super) fn skip(&self, input: Digest) {
        self.say(Word::Skipped(self.work, input));
    }

    fn say(&self, word: Word<T>) {
        // The channel has capacity for every input. If it is closed, the result is not needed.
        drop(self.sender.try_send(word));
    }
}

impl<T> Default for UnderWay<T> {
    fn default() -> Self {
        Self { words: SelectAll::new(), works: BTreeMap::new(), wanted: Wanted::default(), next: 0 }
    }
}

impl<T> Drop for UnderWay<T> {
    fn drop(&mut self) {
        self.wanted.lock().clear();
    }
}

impl<T: Send + 'static> UnderWay<T> {
    /// Replaces the set of wanted inputs.
    pub(super) fn want(&mut self, inputs: BTreeSet<Digest>) {
        *self.wanted.lock() = inputs;
    }

    pub(super) fn want_also(&mut self, inputs: impl IntoIterator<Item = Digest>) {
        self.wanted.lock().extend(inputs);
    }

    /// Starts a job, which ends when its reporter is dropped. Returns the job's id.
    pub(super) fn begin(&mut self, inputs: impl Iterator<Item = Digest>, work: impl FnOnce(Teller<T>)) -> u64 {
        let (id, inputs): (u64, BTreeSet<Digest>) = (self.next, inputs.collect());
        self.next += 1;
        let (sender, words) = mpsc::channel(inputs.len().max(1));
        self.words.push(Box::pin(ReceiverStream::new(words).chain(once(async move { Word::End(id) }))));
        self.works.insert(id, inputs);
        work(Teller { work: id, sender, wanted: self.wanted.clone() });
        id
    }

    /// Whether a job still has inputs without a result.
    pub(super) fn goes_on(&self, work: u64) -> bool {
        self.works.get(&work).is_some_and(|remaining| !remaining.is_empty())
    }

    /// Whether any job is working on this input.
    pub(super) fn has(&self, input: &Digest) -> bool {
        self.works.values().any(|inputs| inputs.contains(input))
    }

    /// Whether any wanted input has no result yet.
    pub(super) fn is_any(&self) -> bool {
        let wanted = self.wanted.lock();
        self.works.values().flatten().any(|input| wanted.contains(input))
    }

    /// The next event for a wanted input; pending forever if no job is running. Cancel-safe.
    pub(super) async fn next(&mut self) -> Came<T> {
        loop {
            let Some(word) = self.words.next().await else { pending().await };
            if let Some(came) = self.heard(word) {
                return came;
            }
        }
    }

    pub(super) fn next_now(&mut self) -> Option<Came<T>> {
        self.next().now_or_never()
    }

    fn ended(&mut self, work: u64, input: &Digest) {
        if let Some(remaining) = self.works.get_mut(&work) {
            remaining.remove(input);
        }
    }

    fn heard(&mut self, word: Word<T>) -> Option<Came<T>> {
        match word {
            Word::Over(work, over) => {
                self.ended(work, &over.0.digest);
                self.wanted.has(&over.0.digest).then_some(Came::Over(over))
            }
            Word::Skipped(work, input) => {
                self.ended(work, &input);
                self.wanted.has(&input).then_some(Came::Skipped)
            }
            Word::End(work) => {
                let remaining = self.works.remove(&work).unwrap_or_default();
                remaining.iter().any(|input| self.wanted.has(input)).then_some(Came::Lost)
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
    fn begun(under_way: &mut UnderWay<u8>, names: &str) -> Teller<u8> {
        let mut teller = None;
        let work = under_way.begin(digests(names), |given| teller = Some(given));
        assert!(under_way.goes_on(work));
        teller.unwrap()
    }

    fn over(name: &str, became: u8) -> Option<Came<u8>> {
        Some(Came::Over(Box::new((input(name), became))))
    }

    #[test]
    fn slow_input_does_not_delay_others() {
        let mut under_way = UnderWay::default();
        under_way.want(digests("slow quick other").collect());
        assert!(under_way.next_now().is_none() && !under_way.is_any());
        let (first, second) = (begun(&mut under_way, "slow quick"), begun(&mut under_way, "other"));
        assert!(under_way.has(&input("slow").digest) && under_way.next_now().is_none());
        first.tell(input("quick"), 1);
        second.tell(input("other"), 2);
        let mut came = [under_way.next_now(), under_way.next_now()].map(|came| match came {
            Some(Came::Over(over)) => (over.0.bundle, over.1),
            _ => Default::default(),
        });
        came.sort();
        assert_eq!(came, [("other".to_owned(), 2), ("quick".to_owned(), 1)]);
        assert!(under_way.is_any() && !under_way.has(&input("quick").digest));
        assert!(under_way.goes_on(0) && !under_way.goes_on(1));
        first.tell(input("slow"), 3);
        drop((first, second));
        assert_eq!(under_way.next_now(), over("slow", 3));
        assert!(under_way.next_now().is_none() && !under_way.is_any());
    }

    #[test]
    fn unwanted_inputs_are_cancelled_and_not_reported() {
        let mut under_way = UnderWay::default();
        under_way.want(digests("old kept").collect());
        let teller = begun(&mut under_way, "old kept");
        under_way.want(digests("kept").collect());
        under_way.want_also(digests("new"));
        assert!(!teller.wanted.has(&input("old").digest) && teller.wanted.has(&input("new").digest));
        assert!(under_way.has(&input("old").digest));
        teller.skip(input("old").digest);
        teller.tell(input("kept"), 2);
        assert_eq!(under_way.next_now(), over("kept", 2));
        assert!(!under_way.is_any() && !under_way.has(&input("old").digest));
        // A skipped input that is wanted by the time the message is read yields `Skipped`.
        under_way.want(digests("again").collect());
        begun(&mut under_way, "again").skip(input("again").digest);
        assert_eq!(under_way.next_now(), Some(Came::Skipped));
        let wanted = teller.wanted.clone();
        drop(under_way);
        assert!(!wanted.has(&input("kept").digest), "dropping the tracker cancels everything");
    }

    #[test]
    fn failed_job_reports_lost_inputs() {
        let mut under_way = UnderWay::default();
        under_way.want(digests("a b").collect());
        let teller = begun(&mut under_way, "a b c");
        teller.tell(input("a"), 1);
        drop(teller);
        assert_eq!(under_way.next_now(), over("a", 1));
        assert_eq!(under_way.next_now(), Some(Came::Lost));
        assert!(under_way.next_now().is_none() && !under_way.has(&input("b").digest));
    }
}
