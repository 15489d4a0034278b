//! Lets webhooks and operators trigger an immediate fetch of a running source.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::{ImageScheduler, SourceConfig};

/// The commit that a poll found, or its error.
pub(crate) type PollResult = Result<String, String>;

/// The webhook settings and wake-up signal of one poller.
#[derive(Debug)]
pub(crate) struct Trigger {
    pub(crate) name: String,
    pub(crate) url: String,
    pub(crate) reference: String,
    /// File containing the webhook secrets.
    pub(crate) hook_secret: Option<PathBuf>,
    pub(super) config: SourceConfig,
    /// Whether the last read of that file failed.
    secret_unreadable: AtomicBool,
    /// Stores at most one permit, so repeated triggers cause one fetch.
    due: Notify,
    waiters: Mutex<Vec<oneshot::Sender<PollResult>>>,
}

impl Trigger {
    /// Records whether the secret file is readable. Returns whether that changed.
    pub(crate) fn set_secret_readable(&self, readable: bool) -> bool {
        self.secret_unreadable.swap(!readable, Ordering::Relaxed) == readable
    }

    pub(crate) fn fire(&self) {
        self.due.notify_one();
    }

    /// Fires, and returns the result of the next poll that starts. The channel closes if the poller stops first.
    pub(crate) fn request_poll(&self) -> oneshot::Receiver<PollResult> {
        let (sender, result) = oneshot::channel();
        let mut waiters = self.waiters.lock();
        waiters.retain(|waiter| !waiter.is_closed());
        waiters.push(sender);
        self.fire();
        result
    }

    pub(super) fn take_waiters(&self) -> Vec<oneshot::Sender<PollResult>> {
        std::mem::take(&mut *self.waiters.lock())
    }

    pub(super) async fn fired(&self) {
        self.due.notified().await;
    }
}

/// The triggers of all running pollers.
#[derive(Debug, Default)]
pub(crate) struct Triggers {
    sources: Mutex<BTreeMap<String, Arc<Trigger>>>,
    /// Triggers polls of image repositories, and has their results.
    pub(crate) images: ImageScheduler,
}

impl Triggers {
    pub(crate) fn all(&self) -> Vec<Arc<Trigger>> {
        self.sources.lock().values().cloned().collect()
    }

    pub(crate) fn get(&self, source: &str) -> Option<Arc<Trigger>> {
        self.sources.lock().get(source).cloned()
    }

    pub(super) fn register(&self, spec: &SourceConfig) -> Arc<Trigger> {
        let trigger = Arc::new(Trigger {
            name: spec.name.clone(),
            url: spec.url.clone(),
            reference: spec.reference.clone(),
            hook_secret: spec.hook_secret.clone(),
            config: spec.clone(),
            secret_unreadable: AtomicBool::new(false),
            due: Notify::new(),
            waiters: Mutex::default(),
        });
        self.sources.lock().insert(spec.name.clone(), Arc::clone(&trigger));
        trigger
    }

    pub(super) fn remove(&self, source: &str) {
        self.sources.lock().remove(source);
    }

    pub(super) fn clear(&self) {
        self.sources.lock().clear();
    }
}
