//! The names by which people and clients refer to a release, and the stop that a manual rollback leaves.

use hub_desired::goal::release_digest;
use hub_releases::facts::{Cause, ContentId, Number, Stop};
use hub_releases::rules::holds::Hold;
use proto_model::Digest;

use super::defaults::Stage;
use super::verbs::Refusal;
use crate::facts::{Bundle, Delivery, Home, is_content};

/// As in Git. A shorter number is never taken for the start of a hash.
const HASH_DIGITS_MIN: usize = 4;

impl Home {
    /// Names one release in this stage for clients. `None` is the content that its clusters brought along.
    #[must_use]
    pub fn goal(self, release: Option<Number>) -> Digest {
        Digest::of(format!("{} {} {release:?}", self.app, self.stage).as_bytes())
    }
}

impl Bundle {
    /// The hash that people see for its part of a content. It covers the manifests, but no variable.
    #[must_use]
    pub fn release_digest(&self, content: ContentId) -> Digest {
        let variants = self.goals.get(&content).into_iter().flat_map(|goal| {
            Vec::from_iter(goal.variants(&goal.clusters()).map(|(variant, _)| variant).filter(is_content))
        });
        release_digest(&variants.collect())
    }
}

impl Delivery {
    /// The newest release that has arrived at the bundle's stage.
    #[must_use]
    pub fn arrived(&self, bundle: &str) -> Option<Number> {
        self.stage_of(bundle).ok()?.arrived().ok()
    }

    /// The [goal](Home::goal) of that release.
    #[must_use]
    pub fn goal(&self, bundle: &str) -> Option<Digest> {
        Some(self.home_of(bundle).ok()?.goal(Some(self.arrived(bundle)?)))
    }

    /// The release with this goal, or else the newest one up to this commit.
    pub fn release_at(&self, bundle: &str, commit: &str) -> Result<Number, Refusal> {
        self.stage_of(bundle)?.at(commit)
    }

    /// The target of a rollback: a rollout's number, a goal, or the start of a commit or of a release's hash. `None` is
    /// the content that the clusters brought along.
    pub fn find_release(&self, bundle: &str, text: &str) -> Result<Option<Number>, Refusal> {
        let (home, stage) = (self.home_of(bundle)?, self.stage_of(bundle)?);
        let text = &text.trim().to_ascii_lowercase();
        if *text == home.goal(None).to_string() {
            return Ok(None);
        }
        let rollout = text.parse().ok().and_then(|number| self.records[&home.app].rollouts.get(&(home.stage, number)));
        let hashed = if text.len() < HASH_DIGITS_MIN { Ok(None) } else { self.find_hash(bundle, stage, text) };
        let release = match (rollout, hashed?) {
            (Some(rollout), Some(other)) if rollout.release != Some(other) => {
                return Err(Refusal::AmbiguousTarget(text.clone()));
            }
            (Some(rollout), _) => rollout.release.filter(|number| stage.app.releases.find(*number).is_some()),
            (None, hashed) => hashed,
        };
        release.map(Some).ok_or_else(|| Refusal::NoTarget(text.chars().take(64).collect()))
    }

    fn find_hash(&self, bundle: &str, stage: Stage<'_>, text: &str) -> Result<Option<Number>, Refusal> {
        match stage.at(text) {
            Err(Refusal::NoCommit(_)) => {}
            found => return found.map(Some),
        }
        let Some(own) = self.named(bundle) else { return Ok(None) };
        let arrived = stage.app.live().iter().filter(|release| release.has_arrived(stage.stage));
        let matching =
            Vec::from_iter(arrived.filter(|release| own.release_digest(release.content).to_string().starts_with(text)));
        let Some(newest) = matching.last() else { return Ok(None) };
        // The hash leaves out the variables, and the other bundles of the application.
        let differs = |content| {
            let known = stage.places() - stage.app.unknown(content) - stage.app.unknown(newest.content);
            !stage.app.differing(content, newest.content, &known).is_empty()
        };
        if matching.iter().any(|release| differs(release.content)) {
            return Err(Refusal::AmbiguousTarget(text.into()));
        }
        Ok(Some(newest.number))
    }

    /// The last abort or manual rollback of the bundle's stage, until a person or a revert has ended it.
    #[must_use]
    pub fn manual_stop(&self, bundle: &str) -> Option<&Stop> {
        let Stage { app, stage, .. } = self.stage_of(bundle).ok()?;
        let is_manual = |stop: &&Stop| stop.stage == stage && matches!(stop.cause, Cause::Person { .. });
        let stop = app.header.stops.iter().rfind(is_manual)?;
        let newest = &app.releases[self.arrived(bundle)?];
        let is_in_force = newest.number <= stop.release
            || newest.declaration.first_wave(stage).is_some_and(|wave| {
                match hub_releases::clearance(&self.rules, app, newest.number, wave) {
                    Some(Hold::Stopped) => true,
                    Some(Hold::Withdrawn) => app.last_finished(stage) <= Some(stop.release),
                    _ => false,
                }
            });
        (is_in_force && stop.lifted_from.is_none_or(|first| newest.number < first)).then_some(stop)
    }

    /// That stop, if it is a rollback.
    #[must_use]
    pub fn pin(&self, bundle: &str) -> Option<&Stop> {
        let (stop, app) = (self.manual_stop(bundle)?, self.stage_of(bundle).ok()?.app);
        app.releases.find(stop.release)?.is_rolled_back(stop.stage).then_some(stop)
    }

    pub(super) fn stage_of(&self, bundle: &str) -> Result<Stage<'_>, Refusal> {
        let home = self.home_of(bundle)?;
        Ok(Stage { delivery: self, app: self.app(home.app), stage: home.stage })
    }
}
