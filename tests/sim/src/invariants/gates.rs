//! Guarantees 1, 2 and 4 at the moment of each decision: an update starts only in an open release, after its approvals and the
//! wave before, outside a pause, in a window and in a free slot. A wave passes only after its soak.
//!
//! Times are those of the simulation, so a wrong clock of the hub shows.

use std::collections::BTreeMap;

use hub_core::inputs::Maintenance;
use hub_core::state::Fleet;
use hub_delivery::facts::wave_of;
use hub_desired::source::catalog::spec::{Window, Windows};
use hub_desired::source::window::{Gate, gate};
use hub_releases::facts::{AppId, Application, Branch, Clusters, Flag, Progress, Release, Site, Verdict, Version};
use hub_releases::policy::Amount;

use super::changes::{Update, updates};
use super::{Context, Invariant, Occurrence};
use crate::world::START_UNIX_MILLIS;
use crate::world::inputs::maintenance;

/// The longest time between planning an entry and committing it, and a second for the rounding of fleet time.
const ENTRY_MILLIS: u64 = 2_600;
/// The leader reads the calendar only at intervals.
const CALENDAR_MILLIS: u64 = 5_000;

#[derive(Debug, Default)]
pub struct Gates {
    /// By application and place: its version, and when the hub first saw that work.
    working_since: BTreeMap<(AppId, u32), (Version, u64)>,
}

fn check_clearance(update: &Update<'_>, before: &Fleet) -> Result<(), &'static str> {
    let Update { app, release, index, .. } = *update;
    let (stage, marks) = (update.wave().stage, &release.marks);
    let previous = release.declaration.previous(index);
    let previous =
        previous.filter(|other| release.declaration.waves[*other].stage == stage || !marks.stages[stage].is_hotfix);
    if previous.is_some_and(|previous| marks.waves[previous].progress != Progress::Passed) {
        return Err("before the wave before had passed it");
    }
    if marks.waves[index].approvals < update.wave().approvals {
        return Err("without its approvals");
    }
    let Some(earlier) = before.delivery().rules.applications.find(app.id) else { return Ok(()) };
    let is_withdrawn = |release: &Release| !release.is_open(stage) || release.marks.branch != Branch::Included;
    if is_withdrawn(release) && earlier.releases.find(release.number).is_some_and(|old| is_withdrawn(old)) {
        return Err("although it is withdrawn");
    }
    // An empty cluster has nothing to lose.
    if app.header.paused.contains(&stage) && !earlier.deployments.runs.all().is_disjoint(&update.places) {
        return Err("during a pause");
    }
    Ok(())
}

/// Clock jumps do not affect this check: hub clocks jump by whole hours, and the windows repeat every hour.
fn outside_window(update: &Update<'_>, fleet: &Fleet, maintenance: &Maintenance, now_millis: u64) -> Clusters {
    let notes = &fleet.delivery().records[&update.app.id].releases[&update.release.number];
    let stage = update.wave().stage;
    let Some(spec) = notes.of_stage(stage).filter(|_| !update.release.marks.stages[stage].is_expedited) else {
        return Clusters::new();
    };
    let is_open = |windows: &[Window]| {
        let times = [now_millis, now_millis.saturating_sub(CALENDAR_MILLIS)];
        times.iter().any(|at| gate(windows, START_UNIX_MILLIS + at) == Gate::Open)
    };
    match &wave_of(&spec.policy, notes.waves[update.index].wave).windows {
        Some(Windows::Own(windows)) if !is_open(windows) => update.clusters(),
        Some(Windows::Cluster) => {
            let open = maintenance.iter().filter(|(windows, _)| is_open(windows));
            open.fold(update.clusters(), |closed, (_, clusters)| closed - clusters)
        }
        _ => Clusters::new(),
    }
}

/// The wave's clusters, and those of them that are connected and were given this very release.
fn members(fleet: &Fleet, app: &Application, release: &Release, index: usize) -> (Clusters, Clusters) {
    let (rules, own) = (&fleet.delivery().rules, &app.deployments);
    let mut waves = hub_releases::waves_of(rules, app, release.number, own.stage.all()).into_iter();
    let all = waves.find(|(other, _)| *other == index).map(|(_, all)| all).unwrap_or_default();
    let all = all - own.skipped_through.select(|number| *number >= release.number);
    let updated =
        (&all & own.runs.get(&release.version()) & rules.sites.get(&Site::Online)) - own.flags.get(&Flag::Returned);
    (all, updated)
}

/// A cluster that had been working can start again after the decision, as when its removal was postponed.
fn check_slots(update: &Update<'_>, before: &Fleet, fleet: &Fleet) -> Result<(), String> {
    let (all, updated) = members(fleet, update.app, update.release, update.index);
    let limit = match update.wave().max_concurrent {
        None => return Ok(()),
        Some(Amount::Count(count)) => count,
        Some(Amount::Percent(percent)) => all.len() * percent / 100,
    };
    let mut starting = updated & update.app.deployments.verdict.get(&Verdict::Starting);
    if let Some(earlier) = before.delivery().rules.applications.find(update.app.id) {
        starting -= earlier.deployments.verdict.get(&Verdict::Passing) - &update.places;
    }
    if starting.len() > limit.max(1) {
        return Err(format!("{update}, so that {starting:?} update at once; the limit is {limit}"));
    }
    Ok(())
}

impl Gates {
    fn record_work(&mut self, fleet: &Fleet, now_millis: u64) {
        let mut known = std::mem::take(&mut self.working_since);
        for app in fleet.delivery().rules.applications.iter() {
            for (version, places) in app.deployments.runs.iter() {
                for place in places {
                    let since = known.remove(&(app.id, place)).filter(|(own, _)| own == version);
                    let is_working = app.deployments.verdict.get(&Verdict::Passing).contains(place);
                    let since = since.or(is_working.then_some((*version, now_millis)));
                    self.working_since.extend(since.map(|since| ((app.id, place), since)));
                }
            }
        }
    }

    fn check_soaks(&self, before: &Application, fleet: &Fleet, now_millis: u64) -> Result<(), String> {
        let Some(app) = fleet.delivery().rules.applications.find(before.id) else { return Ok(()) };
        for (release, old) in app.live().iter().filter_map(|one| Some((one, before.releases.find(one.number)?))) {
            for (index, wave) in release.declaration.waves.iter().enumerate() {
                let has_passed = |release: &Release| release.marks.waves[index].progress == Progress::Passed;
                if !has_passed(release) || has_passed(old) || release.marks.stages[wave.stage].is_expedited {
                    continue;
                }
                let soak_millis = release.declaration.soak_secs(index) * 1_000;
                let (_, updated) = members(fleet, app, release, index);
                for place in (updated & app.deployments.verdict.get(&Verdict::Passing)) - app.deployments.failed.all() {
                    let since = self.working_since.get(&(app.id, place)).map_or(now_millis, |(_, since)| *since);
                    if now_millis + ENTRY_MILLIS < since + soak_millis {
                        let (name, number) = (&wave.name, release.number);
                        return Err(format!(
                            "wave {name:?} passed release {number} before its soak of {soak_millis} ms had ended; \
                             cluster {place} has worked since {since}"
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}

impl Invariant for Gates {
    fn name(&self) -> &'static str {
        "gates"
    }

    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { before, after, .. } => {
                for update in updates(before, after) {
                    check_clearance(&update, before).map_err(|reason| format!("{update} {reason}"))?;
                    check_slots(&update, before, after)?;
                    let closed =
                        outside_window(&update, after, &maintenance(after, context.catalog), context.now_millis);
                    if !closed.is_empty() {
                        return Err(format!("{update}, while the windows of {closed:?} are closed"));
                    }
                }
                self.record_work(after, context.now_millis);
                let mut apps = before.delivery().rules.applications.iter();
                apps.try_for_each(|app| self.check_soaks(app, after, context.now_millis))
            }
            _ => Ok(()),
        }
    }
}
