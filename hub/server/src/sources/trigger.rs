//! Lets webhooks trigger an immediate fetch of a running source.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Notify;

use super::Spec;

/// The webhook settings and wake-up signal of one poller.
#[derive(Debug)]
pub struct Followed {
    pub name: String,
    pub url: String,
    pub reference: String,
    /// File containing the webhook secrets.
    pub hook_secret: Option<PathBuf>,
    /// Whether the last read of that file failed.
    told: AtomicBool,
    /// Stores at most one permit, so repeated triggers cause one fetch.
    due: Notify,
}

impl Followed {
    /// Records whether the secret file is readable. Returns whether that changed.
    pub fn found(&self, readable: bool) -> bool {
        self.told.swap(!readable, Ordering::Relaxed) == readable
    }

    pub fn poke(&self) {
        self.due.notify_one();
    }

    pub(super) async fn poked(&self) {
        self.due.notified().await;
    }
}

/// The triggers of all running pollers.
#[derive(Debug, Default)]
pub struct Pokes {
    sources: Mutex<BTreeMap<String, Arc<Followed>>>,
}

impl Pokes {
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Followed>> {
        self.lock().values().cloned().collect()
    }

    pub(super) fn begin(&self, spec: &Spec) -> Arc<Followed> {
        let followed = Arc::new(Followed {
            name: spec.name.clone(),
            url: spec.url.clone(),
            reference: spec.reference.clone(),
            hook_secret: spec.hook_secret.clone(),
            told: AtomicBool::new(false),
            due: Notify::new(),
        });
        self.lock().insert(spec.name.clone(), Arc::clone(&followed));
        followed
    }

    pub(super) fn end(&self, source: &str) {
        self.lock().remove(source);
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Arc<Followed>>> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
