//! Asks the rules how far a release or a rollback has got, under the real obstacles.

use hub_releases::facts::{Clusters, Number};
use hub_releases::rules::holds::Hold;
use hub_releases::{Moment, WaveReport};

use crate::circumstances::Circumstances;
use crate::facts::{Delivery, Home};
use crate::library::Library;
use crate::moves::Scene;
use crate::plan::Answers;

impl Delivery {
    /// See [`hub_releases::waves`].
    #[must_use]
    pub fn waves(&self, library: Library<'_>, now: &Circumstances, home: Home, release: Number) -> Vec<WaveReport> {
        let answers = Answers::new(Scene { delivery: self, now, library });
        let moment = Moment { now: now.now_secs, obstacles: &answers };
        hub_releases::waves(&self.rules, self.app(home.app), moment, release, home.stage)
    }

    /// See [`hub_releases::not_returned`].
    #[must_use]
    pub fn not_returned(&self, library: Library<'_>, now: &Circumstances, home: Home) -> Vec<(Option<Hold>, Clusters)> {
        let answers = Answers::new(Scene { delivery: self, now, library });
        let moment = Moment { now: now.now_secs, obstacles: &answers };
        hub_releases::not_returned(&self.rules, self.app(home.app), moment, home.stage)
    }
}
