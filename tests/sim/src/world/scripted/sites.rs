//! Adds, replaces, disconnects and suspends clusters, and watches their workloads.

use std::collections::BTreeMap;

use hub_core::state::command::{Command as LogCommand, Token};
use proto_model::{Digest, GroupKind, Identity};
use spoke_core::ledger::suspension::SuspensionRequest;
use spoke_core::port::Op;

use super::START_MILLIS;
use super::commands::DAY_MILLIS;
use crate::guarantees::command::Command;
use crate::guarantees::event::{Event, SiteChange, Workload};
use crate::guarantees::git::{App, Cluster, Env, Labels, REMOTE_STORE};
use crate::guarantees::setup::{Bundle, Setup};
use crate::invariants::{Occurrence, written};
use crate::team::files;
use crate::world::{SimEvent, World, operators};

impl World {
    pub(crate) fn add_site(&mut self, cluster: Cluster) {
        self.build_site(cluster);
        self.join_empty(cluster);
    }

    pub(crate) fn add_observing_site(&mut self, cluster: Cluster) {
        self.script.observing.insert(cluster);
        self.add_site(cluster);
        self.record(Event::Site(cluster, SiteChange::Observing));
    }

    /// Restarts the spoke without `--observe`.
    pub(crate) fn stop_observing(&mut self, cluster: Cluster) -> Option<()> {
        self.script.observing.take(cluster)?;
        self.record(Event::Site(cluster, SiteChange::StoppedObserving));
        self.kill_spoke(cluster);
        self.run_for(START_MILLIS);
        Some(())
    }

    /// Repairs the network of a site that is cut off and cannot undo that. Returns whether there is one.
    pub(crate) fn visit_cut_off_site(&mut self) -> bool {
        let is_due = self.script.needs_visit && self.script.is_cut_off(REMOTE_STORE);
        self.script.is_visited |= is_due;
        is_due
    }

    pub(crate) fn lose_connection(&mut self, cluster: Cluster) -> Option<()> {
        let stream = self.sites.get(cluster)?.spoke.as_ref()?.stream?;
        self.record(Event::Site(cluster, SiteChange::LostConnection));
        self.hub_closes(stream);
        Some(())
    }

    pub(crate) fn replace_site(&mut self, cluster: Cluster) {
        self.kill_spoke(cluster);
        self.new_cluster(cluster);
        self.run_command(Command::Replace(cluster), false);
        // An older backup would take the replacement for an impostor.
        self.hub.backup = None;
        self.join_empty(cluster);
        self.run_for(START_MILLIS);
    }

    fn join_empty(&mut self, cluster: Cluster) {
        self.script.workloads.insert(cluster, BTreeMap::new());
        self.script.suspended_on_site.remove(cluster);
        self.record(Event::Site(cluster, SiteChange::Joined));
        self.enroll(cluster);
    }

    pub(super) fn enroll(&mut self, cluster: Cluster) {
        let Some(site) = self.sites.get_mut(cluster) else { return };
        let id = format!("{cluster}-{}", self.now);
        site.key = Digest::of(id.as_bytes());
        let enrol = LogCommand::Enrol { cluster: cluster.into(), token: id.clone(), key: site.key };
        let is_declared = self.script.source.head.tree.clusters.contains_key(cluster);
        let labels = if is_declared { BTreeMap::new() } else { files::label_map(cluster, Labels::STORE) };
        self.commit_commands([LogCommand::Token(Token { id, labels, ..operators::token() }), enrol]);
        self.publish_if_clusters_changed();
    }

    pub(crate) fn disconnect(&mut self, cluster: Cluster) -> Option<()> {
        let stream = self.sites.get(cluster)?.spoke.as_ref()?.stream?;
        self.script.offline.insert(cluster);
        self.record(Event::Site(cluster, SiteChange::Disconnected));
        self.hub_closes(stream);
        Some(())
    }

    pub(crate) fn reconnect(&mut self, cluster: Cluster) -> Option<()> {
        self.script.offline.take(cluster)?;
        self.record(Event::Site(cluster, SiteChange::Reconnected));
        let boot = self.sites.get(cluster)?.boot;
        self.schedule(1, 10, SimEvent::Dial { cluster: cluster.into(), boot });
        Some(())
    }

    pub(crate) fn suspend_on_site(&mut self, cluster: Cluster) -> Option<()> {
        self.script.workloads.get(cluster).filter(|workloads| !workloads.is_empty())?;
        self.script.suspended_on_site.insert(cluster);
        self.record(Event::Site(cluster, SiteChange::SuspendedOnSite));
        let reason = "stocktaking".into();
        self.ask_spoke(
            cluster,
            SuspensionRequest::Suspend { bundle: None, duration_millis: DAY_MILLIS, reason, by: "ann".into() },
        )
    }

    pub(crate) fn resume_on_site(&mut self, cluster: Cluster) -> Option<()> {
        self.script.suspended_on_site.take(cluster)?;
        self.record(Event::Site(cluster, SiteChange::ResumedOnSite));
        self.check_invariants(&Occurrence::Resumed { cluster });
        self.ask_spoke(cluster, SuspensionRequest::Resume { bundle: None })
    }

    pub(crate) fn set_paused(&mut self, cluster: Cluster, is_paused: bool) -> Option<()> {
        let identity = web_deployment();
        let now = self.unix_millis();
        let state = &mut self.sites.get_mut(cluster)?.state;
        state.object(&identity).filter(|deployment| (deployment["spec"]["paused"] == true) != is_paused)?;
        state
            .edit(&identity, "kubectl-rollout", |deployment| deployment["spec"]["paused"] = is_paused.into(), now)
            .ok()?;
        self.script.changed_at = self.now;
        self.record(Event::Site(
            cluster,
            if is_paused { SiteChange::PausedWorkload } else { SiteChange::ResumedWorkload },
        ));
        self.after_change(cluster);
        Some(())
    }

    pub(crate) fn crash_workload(&mut self, cluster: Cluster) -> Option<()> {
        let now = self.unix_millis();
        let state = &mut self.sites.get_mut(cluster)?.state;
        state.set_script(web_deployment(), Some(spoke_memory::Script::Fail));
        // The simulated controller acts only on a new generation.
        let restart = |deployment: &mut serde_json::Value| deployment["spec"]["minReadySeconds"] = 1.into();
        state.edit(&web_deployment(), "kubelet", restart, now).ok()?;
        self.script.changed_at = self.now;
        self.record(Event::Site(cluster, SiteChange::CrashedWorkload));
        self.after_change(cluster);
        Some(())
    }

    fn ask_spoke(&mut self, cluster: Cluster, request: SuspensionRequest) -> Option<()> {
        let boot = self.sites.get(cluster)?.boot;
        self.step(cluster, boot, spoke_core::Event::SuspensionRequest { id: self.now, request });
        Some(())
    }

    /// Records the effect of a request on a workload, and lets a workload with a bad tag fail.
    pub(in crate::world) fn watch_workload(&mut self, cluster: &str, op: &Op) -> Option<()> {
        let cluster = *self.script.workloads.keys().find(|name| **name == cluster)?;
        let identity = written(op)?;
        let setup = self.script.setup;
        let now = self.unix_millis();
        let app = *self.script.setup.apps().iter().find(|app| app.name() == identity.name)?;
        // A rollback resumes a Deployment whose pause keeps outdated Pods.
        if matches!(op, Op::Patch { patch, .. } if patch.pointer("/spec/paused").is_some()) {
            self.record(Event::Site(cluster, SiteChange::ResumedWorkload));
        }
        let state = &mut self.sites.get_mut(cluster)?.state;
        let known = self.script.workloads.get_mut(cluster)?;
        let event = match state.object(&identity) {
            Some(deployment) => {
                let workload = files::read_workload(&deployment).filter(|found| known.get(&app) != Some(found))?;
                let web_failed = fails(&setup, known, App::Web, cluster);
                let is_adopted = known.insert(app, workload.clone()).is_some_and(|last| last.owner != workload.owner);
                let script = |app| fails(&setup, known, app, cluster).then_some(spoke_memory::Script::Fail);
                state.set_script(identity, script(app));
                if app == App::Db && script(App::Web).is_some() != web_failed {
                    state.set_script(web_deployment(), script(App::Web));
                    // The simulated controller acts only on a new generation.
                    let touch =
                        |web: &mut serde_json::Value| web["spec"]["revisionHistoryLimit"] = (now % 1_000_000).into();
                    state.edit(&web_deployment(), "kubelet", touch, now).ok()?;
                }
                let is_unprotected = is_adopted || !Bundle::named(&workload.owner).targets(Env::Prod);
                self.script.needs_visit |= is_unprotected && workload.revision.cuts_off(cluster);
                Event::Deployed(cluster, workload)
            }
            None => known.remove(&app).map(|_| Event::Deleted(cluster, app))?,
        };
        self.script.changed_at = self.now;
        self.record(event);
        Some(())
    }
}

fn fails(setup: &Setup, workloads: &BTreeMap<App, Workload>, app: App, cluster: Cluster) -> bool {
    let revision = |app: App| workloads.get(&app).map(|workload| workload.revision);
    let is_taken_down = app == App::Web && revision(App::Db).is_some_and(|db| setup.takes_web_down(db, cluster));
    revision(app).is_some_and(|own| is_taken_down || !own.is_healthy_in(cluster) && !own.cuts_off(cluster))
}

fn web_deployment() -> Identity {
    Identity { kind: GroupKind::of("apps/v1", "Deployment"), namespace: "default".into(), name: App::Web.name().into() }
}
