//! Keeps the variants that status views have decoded, for the next view.

use std::time::{Duration, Instant};

use hub_delivery::Cache;

/// Views can be nested, and run at the same time as the index.
const CACHES_KEPT: usize = 2;
/// A cache forgets nothing by itself, so all are dropped this often.
const LIFETIME: Duration = Duration::from_secs(600);

pub(super) struct Caches {
    idle: Vec<Cache>,
    since: Instant,
}

impl Default for Caches {
    fn default() -> Self {
        Self { idle: Vec::new(), since: Instant::now() }
    }
}

impl Caches {
    pub(super) fn take(&mut self) -> Cache {
        self.idle.pop().unwrap_or_default()
    }

    pub(super) fn keep(&mut self, mut cache: Cache) {
        // What a preview has made is in no log.
        cache.take_made();
        if self.since.elapsed() > LIFETIME {
            *self = Self::default();
        } else if self.idle.len() < CACHES_KEPT {
            self.idle.push(cache);
        }
    }
}
