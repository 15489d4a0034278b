//! Words the state of the simulated release: its events so far, and why it has stopped.

use hub_releases::facts::{Progress, Release, Standing, places};
use hub_releases::obstacles::NoObstacles;
use hub_releases::rules::holds::Hold;
use hub_releases::{Moment, WaveReport};

use crate::status::bundle_stage::BundleStage;
use crate::status::context::Context;
use crate::status::coverage::Review;
use crate::status::{self, HoldKind};

/// The simulated release in one stage. The stage's first bundle speaks for the others.
pub(super) struct Stage<'a> {
    pub(super) own: BundleStage<'a>,
    release: &'a Release,
    waves: Vec<WaveReport>,
}

/// A wave that waits for its approval.
pub(super) struct Approval {
    /// Its position in the policy.
    pub(super) wave: u32,
    pub(super) people: u32,
    /// Set if the policy names the approvers.
    pub(super) groups: Option<Vec<String>>,
    pub(super) events: Vec<String>,
}

pub(super) fn stages<'a>(context: &Context<'a>) -> Vec<Stage<'a>> {
    let mut all = Vec::from_iter(context.fleet.bundles().filter_map(|(name, _)| context.stage(name)));
    all.sort_by_key(|own| own.bundle.spec.home);
    all.dedup_by_key(|own| own.bundle.spec.home);
    // A freeze or a window only delays a wave, so the waves' own state does not depend on them.
    let moment = Moment { now: context.now.now_secs, obstacles: &NoObstacles };
    let stages = all.into_iter().filter_map(|own| {
        let release = own.newest()?;
        Some(Stage {
            own,
            release,
            waves: hub_releases::waves(&own.delivery.rules, own.app, moment, release.number, own.stage),
        })
    });
    stages.collect()
}

impl Stage<'_> {
    pub(super) fn has_finished(&self) -> bool {
        self.release.has_finished(self.own.stage) && self.release.is_open(self.own.stage)
    }

    /// Whether a cluster waits for a window or for the end of a freeze.
    pub(super) fn waits_for_calendar(&self, context: &Context<'_>) -> bool {
        let has_window = context.waiting(self.own.name).iter().any(|waiting| waiting.hold == Hold::Window);
        has_window || status::freeze_wait(context, self.own.name).is_some()
    }

    fn standing(&self) -> Standing {
        self.release.marks.stages.get(self.own.stage).map(|mark| mark.standing).unwrap_or_default()
    }

    fn title(&self, wave: &WaveReport) -> String {
        self.own.wave(self.release.number, wave.index).map(|wave| wave.title()).unwrap_or_default()
    }

    fn review<'a>(&'a self, context: &Context<'a>) -> Review<'a> {
        Review { fleet: context.fleet, name: self.own.name, bundle: self.own.bundle, scope: None }
    }

    fn upstream(&self) -> Option<&str> {
        Some(BundleStage::by_id(self.own.delivery, self.own.bundle.spec.promoted_from?)?.name)
    }

    /// All that has happened, or still holds. The caller drops what it has seen before.
    pub(super) fn events(&self, context: &Context<'_>) -> Vec<String> {
        let has_arrived = self.release.has_arrived(self.own.stage);
        let mut events = Vec::from_iter(self.upstream().map(|from| match has_arrived {
            true => format!("promoted from {from}"),
            false => format!("waits for promotion from {from}"),
        }));
        let progress = |wave: &WaveReport| self.release.marks.waves[wave.index].progress;
        if has_arrived && self.waves.first().is_some_and(|first| progress(first) != Progress::Passed) {
            events.extend(self.review(context).canaries());
        }
        for wave in self.waves.iter().filter(|wave| progress(wave) != Progress::Waiting && !wave.members.is_empty()) {
            let title = self.title(wave);
            let has_soaked = wave.soak.is_some() && !wave.arrived.is_empty();
            events.push(format!("{title} starts: {}", describe_concurrency(wave.members.len(), wave.slots)));
            events.extend(has_soaked.then(|| format!("{title} is healthy and soaking")));
            events.extend(
                wave.failed.iter().filter_map(|place| Some(format!("{} failed", context.cluster_name(place)?))),
            );
            events.extend((progress(wave) == Progress::Passed).then(|| format!("{title} is done")));
        }
        let failed = self.waves.iter().find(|wave| wave.failed.len() > wave.budget);
        match (self.standing(), failed) {
            (Standing::RolledBack, _) => {
                events.push("too many clusters failed; rolling the updated clusters back".into())
            }
            (Standing::Failed, Some(wave)) => {
                events.push(format!("the rollout stops: too many clusters failed in {}", self.title(wave)));
            }
            _ => {}
        }
        events.extend(status::freeze_wait(context, self.own.name));
        events
    }

    pub(super) fn approval(&self, context: &Context<'_>) -> Option<Approval> {
        let report = self.waves.iter().find(|wave| wave.hold == Some(Hold::Approval))?;
        let wave = self.own.wave(self.release.number, report.index)?;
        let people = wave.declared().approval.approvers().cloned();
        let mut events = Vec::from_iter(self.review(context).untested(&context.inputs.connectivity.offline));
        events.push(format!("{} needs approval (granted in this simulation)", wave.title()));
        Some(Approval {
            wave: wave.group.wave,
            people: people.as_ref().map_or(1, |people| people.count),
            groups: people.map(|people| people.groups.unwrap_or_default()),
            events,
        })
    }

    /// The offline clusters that a wave waits for.
    fn describe_offline(&self, context: &Context<'_>) -> Option<String> {
        self.waves.iter().find_map(|wave| {
            let (Hold::Wave(Some(first)) | Hold::Untried(first)) = wave.hold? else { return None };
            let awaited =
                places::clusters_of(&(&wave.awaited | &[first].into())) & &context.inputs.connectivity.offline;
            let names = Vec::from_iter(awaited.iter().filter_map(|cluster| context.cluster_name(cluster)));
            (!names.is_empty())
                .then(|| format!("{} is waiting for offline clusters: {}", self.title(wave), names.join(", ")))
        })
    }
}

/// Why the release goes no further.
pub(super) fn describe_stop(context: &Context<'_>, stages: &[Stage<'_>]) -> String {
    if let Some(stage) = stages.iter().find(|stage| stage.standing() == Standing::RolledBack) {
        let name = stage.own.name;
        return format!(
            "the failed release of {name} was rolled back and is not retried without `drover rollout retry`"
        );
    }
    let failed = || stages.iter().find_map(|stage| status::stop(context.fleet, stage.own.name, stage.own.bundle));
    let frozen = || stages.iter().find_map(|stage| status::freeze_wait(context, stage.own.name));
    let offline = || stages.iter().find_map(|stage| stage.describe_offline(context));
    let held = || {
        let clusters = status::clusters(context.fleet, context.replica, &[], &[]);
        let bundles = clusters.iter().flat_map(|cluster| cluster.bundles.iter().map(move |bundle| (cluster, bundle)));
        let holds = bundles.filter_map(|(cluster, bundle)| Some((&cluster.cluster, bundle.hold.as_ref()?)));
        let (cluster, hold) =
            holds.min_by_key(|(_, hold)| matches!(hold.kind, HoldKind::Promotion | HoldKind::Offline))?;
        Some(format!("{cluster}: {}", hold.message))
    };
    let failure = failed().map(|stop| stop.message.into());
    failure.or_else(frozen).or_else(offline).or_else(held).unwrap_or_else(|| "the rollout makes no progress".into())
}

fn describe_concurrency(clusters: u64, slots: Option<u64>) -> String {
    match slots {
        _ if clusters == 1 => "1 cluster".into(),
        Some(slots) if slots < clusters => format!("{clusters} clusters, {slots} at a time"),
        _ => format!("{clusters} clusters at once"),
    }
}
