//! Plays one release: installs the application, commits the change, and sends requests until the result is clear.

use std::io::{self, Write as _};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use tests_tools::fleet;

use super::client::Client;
use super::definition::{Expectation, Intervention, Moment, Release};
use super::instance::Instance;
use super::judge::Judge;
use super::network_policy::Enforcer;
use super::observer::Snapshot;
use super::timeline::Timeline;
use super::{DEADLINE_SECS, Suite};
use crate::cluster::eventually;
use crate::site::Site;

const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// The expected result must hold for this many requests in a row, which reach every Pod in most runs.
const STEADY_REQUESTS: usize = 8;
/// From the commit: time for a fault to show, a whole deadline, and a rollback.
const TIMEOUT: Duration = Duration::from_secs(DEADLINE_SECS + 180);

pub(super) struct Play<'a> {
    suite: &'a Suite,
    release: &'a Release,
    pub(super) instance: Instance<'a>,
    timeline: Timeline,
    judge: Judge,
    enforcer: Option<Enforcer>,
}

impl<'a> Play<'a> {
    pub(super) fn new(suite: &'a Suite, site: &'a Site, name: &'a str, release: &'a Release) -> Result<Self> {
        Ok(Self {
            suite,
            release,
            instance: Instance::new(site, name, &suite.application, release),
            timeline: Timeline::create(name)?,
            judge: Judge::new(release.expect, suite.timers),
            enforcer: release.enforce_network_policies.then(Enforcer::default),
        })
    }

    pub(super) fn run(&mut self) -> Result<()> {
        let result = self.set_up().context("set-up").and_then(|client| self.roll_out(client));
        let summary = result.as_ref().map_or_else(|error| format!("FAILED: {error:#}"), String::clone);
        self.timeline.record("result", &summary)?;
        writeln!(io::stdout(), "{:>5} s  {}: {summary}", self.timeline.origin.elapsed().as_secs(), self.instance.name)?;
        let diagnosis = self.instance.diagnosis();
        self.timeline.append(&diagnosis)?;
        let Err(error) = result else { return Ok(()) };
        self.timeline.append(&self.instance.pod_logs())?;
        Err(anyhow!("{error:#}\ntimeline and logs: {}\n\n{diagnosis}", self.timeline.path.display()))
    }

    /// Returns when the first installation passes every check by which the release will be judged.
    fn set_up(&mut self) -> Result<Client<'a>> {
        let site = self.instance.site;
        let probe = &self.suite.application.probe;
        self.suite.with_installation_slot(|| {
            self.timeline.record("set-up", "installing")?;
            self.instance.install()
        })?;
        thread::sleep(Duration::from_secs(self.release.age_secs));
        eventually("all Pods to be ready", || self.instance.ensure_scaled())?;
        self.enforce_network_policies()?;
        let mut client = Client::new(&self.instance, probe)?;
        eventually("the first installation to answer", || {
            let answer = client.request()?;
            ensure!(answer == probe.answer, "it answers {answer:?}");
            let snapshot = self.suite.observer.snapshot(site)?;
            for bundle in self.instance.bundles() {
                ensure!(snapshot.canary.contains_key(&bundle) && snapshot.later.contains_key(&bundle), "no {bundle}");
            }
            Ok(())
        })?;
        client.wait_recorded(&self.instance, &[])?;
        self.timeline.record("set-up", "done; the times below count from the commit")?;
        Ok(client)
    }

    /// Returns a summary.
    fn roll_out(&mut self, mut client: Client<'_>) -> Result<String> {
        self.instance.commit(&self.release.change, self.suite.timers)?;
        self.timeline.origin = Instant::now();
        thread::scope(|scope| self.watch(scope, &mut client))?;
        if self.release.expect == Expectation::Held {
            self.ensure_message()?;
            return Ok(format!("held at the canary; {}", client.summary()));
        }
        client.wait_recorded(&self.instance, &self.release.skip_records)?;
        self.ensure_message()?;
        let requests = client.summary();
        let Some(began) = self.judge.rollback_began else { return Ok(format!("kept; {requests}")) };
        let began = began.duration_since(self.timeline.origin).as_secs();
        let outage = self.judge.longest_reported_outage.as_secs();
        Ok(format!("rolled back at {began} s; longest reported outage until then {outage} s; {requests}"))
    }

    fn watch<'scope>(&mut self, scope: &'scope Scope<'scope, '_>, client: &mut Client<'_>) -> Result<()> {
        let expected = self.release.answer.as_ref().unwrap_or(&self.suite.application.probe.answer);
        let mut intervention = self.release.then.as_ref();
        let mut kubectl = None;
        let mut steady = 0;
        while steady < STEADY_REQUESTS {
            thread::sleep(REQUEST_INTERVAL);
            self.enforce_network_policies()?;
            let answer = client.request();
            let snapshot = self.suite.observer.snapshot(self.instance.site)?;
            self.record(&snapshot, &answer)?;
            let mut missing = self.judge.check_clusters(&self.instance, &snapshot)?;
            self.judge.check_outage(answer.is_err(), self.has_come(Moment::Reported, &snapshot))?;
            ensure!(missing.is_some() || intervention.is_none(), "the rollout ended before the operator's action");
            if let Some(intervention) = intervention.take_if(|next| self.has_come(next.when, &snapshot)) {
                kubectl = self.intervene(scope, intervention)?;
            }
            if let Some(finished) = kubectl.take_if(|thread| thread.is_finished()) {
                finished.join().ok().context("the operator's action panicked")??;
                self.timeline.record("operator", "done")?;
            }
            missing = missing.or(match answer {
                _ if kubectl.is_some() => Some("the operator's action has not ended".to_owned()),
                _ if self.release.expect == Expectation::Stopped => None,
                Ok(answer) => (answer != *expected).then(|| format!("the answer is {answer:?}, not {expected:?}")),
                Err(error) => Some(format!("requests fail: {error}")),
            });
            steady += 1;
            if let Some(missing) = missing {
                ensure!(self.timeline.origin.elapsed() < TIMEOUT, "timed out: {missing}");
                steady = 0;
            }
        }
        Ok(())
    }

    fn has_come(&self, moment: Moment, snapshot: &Snapshot) -> bool {
        match moment {
            Moment::Reported => self.instance.bundles().any(|bundle| snapshot.fault(&bundle).is_some()),
            Moment::Soaking => self.instance.changed_bundles().all(|(bundle, revision)| {
                snapshot.canary.get(&bundle) == Some(&revision) && snapshot.verdict(&bundle) == "Passing"
            }),
        }
    }

    /// kubectl gets a thread, so that requests go on during a drain.
    fn intervene<'scope>(
        &mut self,
        scope: &'scope Scope<'scope, '_>,
        intervention: &'a Intervention,
    ) -> Result<Option<ScopedJoinHandle<'scope, Result<String>>>> {
        if !intervention.change.is_empty() {
            self.timeline.record("operator", "second commit")?;
            self.instance.commit(&intervention.change, self.suite.timers)?;
        }
        if intervention.kubectl.is_empty() {
            return Ok(None);
        }
        self.timeline.record("operator", &format!("kubectl {}", intervention.kubectl.join(" ")))?;
        let mut kubectl = self.instance.site.cluster.kubectl(&["--namespace", self.instance.name])?;
        kubectl.args(&intervention.kubectl);
        Ok(Some(scope.spawn(|| fleet::run(kubectl))))
    }

    fn enforce_network_policies(&mut self) -> Result<()> {
        let Some(enforcer) = &mut self.enforcer else { return Ok(()) };
        enforcer.update(&self.instance.site.cluster, self.instance.name)
    }

    fn ensure_message(&self) -> Result<()> {
        let texts = &self.release.message;
        let mut description = String::new();
        for (bundle, _) in self.instance.changed_bundles() {
            description += &self.instance.site.drover(&["rollout", "describe", &bundle])?;
        }
        let is_shown = description.lines().any(|line| texts.iter().all(|text| line.contains(text)));
        ensure!(is_shown, "no line of `drover rollout describe` contains {texts:?}");
        Ok(())
    }

    fn record(&mut self, snapshot: &Snapshot, answer: &Result<String>) -> Result<()> {
        match answer {
            Ok(answer) => self.timeline.record("requests", &format!("accepted: {answer}"))?,
            Err(error) => self.timeline.record("requests", &format!("FAIL: {error}"))?,
        }
        for (chart, bundle) in self.suite.application.bundles.keys().zip(self.instance.bundles()) {
            if let (Some(canary), Some(later)) = (snapshot.canary.get(&bundle), snapshot.later.get(&bundle)) {
                self.timeline.record(chart, &format!("revision {canary} at the canary, {later} in the later wave"))?;
            }
            let fault = snapshot.fault(&bundle).map(|fault| format!(", {fault}")).unwrap_or_default();
            let report = format!("{}, {}{fault}", snapshot.rollout_status(&bundle), snapshot.verdict(&bundle));
            self.timeline.record(&format!("Drover on {chart}"), &report)?;
        }
        Ok(())
    }
}
