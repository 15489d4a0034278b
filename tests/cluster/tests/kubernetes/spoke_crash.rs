//! Kills the spoke at each write of a change, either before the write reaches the API server or before its response
//! arrives. After a restart the spoke must converge with no leftover or duplicate objects.
//!
//! `make test-system` samples every 13th write. `make test-full` tests every write, both before and after it; `DROVER_FROM`
//! sets the first one. A first install has one object per stage. `DROVER_OBJECTS=60` pads it with ConfigMaps, each of
//! which adds two runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde_json::Value as Json;
use tests_cluster::proxy::{Proxy, ProxyAction, ProxyPolicy, RequestHead};
use tests_cluster::site::{Site, config_map, ensure_no_manager};
use tests_tools::Options;
use tests_tools::fleet::{bundle, is_settled};

/// The point at which to kill the spoke.
#[derive(Clone, Copy, Debug)]
struct KillPoint {
    /// The 1-based number of the write.
    write: usize,
    /// Whether that write reaches the API server.
    arrives: bool,
}

/// Blocks all requests from the kill point until the spoke has been killed.
#[derive(Default)]
struct Trap {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    kill_point: Option<KillPoint>,
    writes: usize,
    /// The write that triggered the trap. No request is forwarded after it.
    triggered_at: Option<String>,
}

impl Trap {
    fn set(&self, kill_point: Option<KillPoint>) {
        *self.state.lock() = State { kill_point, ..State::default() };
        self.changed.notify_all();
    }

    fn decide(&self, request: &RequestHead) -> ProxyAction {
        let mut state = self.state.lock();
        if state.triggered_at.is_some() {
            return self.hold(state);
        }
        // Periodic writes are not steps of the change.
        let is_step = request.is_write()
            && !["/leases", "/events", "/configmaps/drover-status"].iter().any(|part| request.path.contains(part));
        if !is_step {
            return ProxyAction::Forward;
        }
        state.writes += 1;
        match state.kill_point {
            Some(kill_point) if kill_point.write == state.writes && kill_point.arrives => ProxyAction::DropResponse,
            Some(kill_point) if kill_point.write == state.writes => {
                state.triggered_at = Some(format!("{} {}", request.method, request.path));
                self.hold(state)
            }
            _ => ProxyAction::Forward,
        }
    }

    fn on_response_dropped(&self, request: &RequestHead) {
        let mut state = self.state.lock();
        state.triggered_at = Some(format!("{} {}", request.method, request.path));
        self.hold(state);
    }

    fn hold(&self, mut state: MutexGuard<'_, State>) -> ProxyAction {
        self.changed.wait_while(&mut state, |state| state.triggered_at.is_some());
        ProxyAction::DropRequest
    }
}

/// The cluster and its expected state.
struct Run {
    site: Site,
    trap: Arc<Trap>,
    round: usize,
    /// The UID of each object after the last round.
    uids: BTreeMap<String, String>,
}

pub(super) const DEFINITION: &str = r#"
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets, singular: widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
"#;

fn hook(name: &str, when: &str, round: usize) -> String {
    format!(
        "apiVersion: batch/v1\nkind: Job\nmetadata:\n  name: {name}\n  annotations: {{argocd.argoproj.io/hook: {when}}}\nspec:\n  template:\n    \
         spec:\n      restartPolicy: Never\n      containers: [{{name: run, image: 'registry.example/run:{round}'}}]\n---\n"
    )
}

pub(super) fn deployment(name: &str, round: usize) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: {name}}}\nspec:\n  selector: {{matchLabels: {{app: {name}}}}}\n  template:\n    \
         metadata: {{labels: {{app: {name}}}, annotations: {{round: \"{round}\"}}}}\n    spec: {{containers: [{{name: run, image: registry.example/run}}]}}\n---\n"
    )
}

fn widget(name: &str, round: usize) -> String {
    format!("apiVersion: example.com/v1\nkind: Widget\nmetadata: {{name: {name}}}\nspec: {{round: {round}}}\n---\n")
}

/// Each round changes ten ConfigMaps, five widgets, a Deployment and two hooks of bundle `one`. It also moves three
/// ConfigMaps to the other bundle, deletes two and adds two.
fn manifests(round: usize) -> [(&'static str, String); 2] {
    let is_even = round.is_multiple_of(2);
    let (mut one, mut two) = (DEFINITION.to_owned(), String::new());
    one += &(hook("before", "PreSync", round) + &hook("after", "PostSync", round) + &deployment("web", round));
    (0..5).for_each(|at| one += &widget(&format!("w{at}"), round));
    (0..10).for_each(|at| one += &config_map(&format!("changes{at}"), &round.to_string()));
    (0..26).for_each(|at| one += &config_map(&format!("stays{at}"), "1"));
    (0..10).for_each(|at| two += &config_map(&format!("other{at}"), "1"));
    let to = if is_even { &mut one } else { &mut two };
    (0..3).for_each(|at| *to += &config_map(&format!("moves{at}"), &round.to_string()));
    let prefix = if is_even { "even" } else { "odd" };
    (0..2).for_each(|at| one += &config_map(&format!("{prefix}{at}"), "1"));
    two += &deployment("worker", 0);
    [("one", one), ("two", two)]
}

/// The expected objects, as `kind name`.
fn expected(round: usize) -> BTreeSet<String> {
    let texts = manifests(round);
    let all = texts.iter().flat_map(|(_, text)| text.split("---\n"));
    all.filter_map(|text| {
        let line = |key: &str| text.lines().find_map(|line| Some(line.split_once(key)?.1));
        let name = line("  name: ").or_else(|| line("metadata: {name: "))?;
        Some(format!("{} {}", line("kind: ")?, name.trim_end_matches('}')))
    })
    .collect()
}

impl Run {
    fn start() -> Result<Self> {
        let mut site = Site::start(Options::full("killed"))?;
        let trap = Arc::new(Trap::default());
        let (judging, arriving) = (trap.clone(), trap.clone());
        let judge: ProxyPolicy = Arc::new(move |request| judging.decide(request));
        let arrived = Arc::new(move |request: &RequestHead| arriving.on_response_dropped(request));
        let proxy = Proxy::start(&site.cluster, &site.fleet.dir().join("proxied.json"), judge, arrived)?;
        site.join(proxy.kubeconfig())?;
        for name in ["one", "two"] {
            site.bundle(name, "  namespace: shop\n")?;
        }
        let mut run = Self { site, trap, round: 0, uids: BTreeMap::new() };
        ensure!(expected(0).len() >= 59, "{}", expected(0).len());
        run.next(None).context("the first round")?;
        Ok(run)
    }

    /// Runs the next round. Returns the write at which the spoke was killed, if the round reached it.
    fn next(&mut self, kill_point: Option<KillPoint>) -> Result<Option<String>> {
        let audit_offset = self.site.cluster.audit()?.len();
        for (name, text) in manifests(self.round) {
            self.site.write(&format!("{name}/all.yaml"), &text)?;
        }
        let triggered_at = self.commit_and_crash(kill_point)?;
        let checked = self.check(audit_offset);
        checked.with_context(|| format!("round {}, killed at {triggered_at:?}", self.round))?;
        self.round += 1;
        Ok(triggered_at)
    }

    /// Commits, kills the spoke at the kill point, restarts it and waits until the fleet has settled.
    fn commit_and_crash(&mut self, kill_point: Option<KillPoint>) -> Result<Option<String>> {
        self.trap.set(kill_point);
        let commit = self.site.fleet.repo.commit(&format!("round {}, {kill_point:?}", self.round))?;
        let settled = self.site.fleet.wait("the spoke is killed, or everything settled", |status| {
            self.trap.state.lock().triggered_at.is_some() || self.is_settled(status, &commit)
        });
        settled.with_context(|| self.diagnostics())?;
        let triggered_at = self.trap.state.lock().triggered_at.clone();
        if triggered_at.is_some() {
            self.site.fleet.kill_spoke("killed");
            self.trap.set(None);
            self.site.start_spoke()?;
            let settled = self.site.fleet.wait("everything settled", |status| self.is_settled(status, &commit));
            settled.with_context(|| format!("killed at {triggered_at:?}\n{}", self.diagnostics()))?;
        }
        Ok(triggered_at)
    }

    /// Installs a new bundle with a Namespace, a CRD, a hook and objects that depend on them.
    fn install(&mut self, name: &str, kill_point: KillPoint) -> Result<Option<String>> {
        let audit_offset = self.site.cluster.audit()?.len();
        let definition = DEFINITION.replace("example.com", &format!("{name}.example.com"));
        let widget = widget("one", 1).replace("example.com", &format!("{name}.example.com"));
        let namespace = format!("apiVersion: v1\nkind: Namespace\nmetadata: {{name: {name}}}\n---\n");
        let objects = env_number("DROVER_OBJECTS").unwrap_or(6);
        let configs: String = (5..objects).map(|at| config_map(&format!("config{at}"), "1")).collect();
        let rest = hook("before", "PreSync", 1) + &configs + &deployment("web", 1);
        self.site.bundle(name, &format!("  namespace: {name}\n"))?;
        self.site.write(&format!("{name}/all.yaml"), &(definition + &namespace + &widget + &rest))?;
        let triggered_at = self.commit_and_crash(Some(kill_point))?;
        let mut created: BTreeMap<String, usize> = BTreeMap::new();
        for entry in self.site.cluster.audit()?.iter().skip(audit_offset) {
            let is_ours = entry.user_agent.starts_with("drover-spoke/") && !entry.uri.contains("dryRun");
            let is_in_bundle = entry.namespace == name || entry.namespace.is_empty() && entry.name.contains(name);
            if is_ours && is_in_bundle && entry.code == 201 && entry.resource != "events" {
                *created.entry(format!("{} {}", entry.resource, entry.name)).or_default() += 1;
            }
        }
        ensure!(
            created.len() == objects && created.values().all(|count| *count == 1),
            "killed at {triggered_at:?}: made {created:?}"
        );
        Ok(triggered_at)
    }

    /// The spoke's log and `explain` output, for failure messages.
    fn diagnostics(&self) -> String {
        let explained =
            self.site.spoke(&["explain"]).map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
        format!("{}\n{explained:?}", self.site.fleet.spoke_log("killed"))
    }

    /// Whether the fleet has settled. Approves guard holds, which occur because the guard counts deletions over a day.
    fn is_settled(&self, status: &Json, commit: &str) -> bool {
        for name in ["main/one", "main/two"] {
            if bundle(status, "killed", name).is_some_and(|one| one["hold"]["kind"] == "guard") {
                // The hold may have been released in the meantime.
                let _ = self.site.fleet.drover(&["rollout", "approve", name, "--deletions", "--reason", "meant"]);
            }
        }
        is_settled(status, commit)
    }

    fn check(&mut self, audit_offset: usize) -> Result<()> {
        let wanted = expected(self.round);
        // Pruning happens after the spoke reports Applied.
        let mut objects = BTreeMap::new();
        tests_tools::fleet::wait_for("exactly the expected objects", || {
            objects = self.objects()?;
            Ok(objects.keys().eq(&wanted))
        })
        .with_context(|| format!("wanted {wanted:?}\nfound {:?}", objects.keys()))?;
        let uids: BTreeMap<String, String> =
            objects.iter().map(|(name, one)| (name.clone(), one["metadata"]["uid"].to_string())).collect();
        for (name, uid) in self.uids.iter().filter(|(name, _)| !name.starts_with("Job ")) {
            let now = uids.get(name);
            ensure!(now.is_none_or(|now| now == uid), "{name} was recreated");
        }
        let round = self.round.to_string();
        for (name, one) in &objects {
            let changes = ["changes", "moves"].iter().any(|part| name.contains(part));
            ensure!(!changes || one["data"]["key"] == round.as_str(), "{name} is out of date: {one}");
            if name.contains("moves") {
                let former = if self.round.is_multiple_of(2) { "drover/main/two" } else { "drover/main/one" };
                ensure_no_manager(one, former).with_context(|| name.clone())?;
            }
        }
        self.check_requests(audit_offset, &uids)?;
        self.uids = uids;
        Ok(())
    }

    /// Checks that each object was created at most once and that only the expected objects were deleted.
    fn check_requests(&self, audit_offset: usize, uids: &BTreeMap<String, String>) -> Result<()> {
        let (mut created, mut deleted): (BTreeMap<String, usize>, BTreeSet<String>) = Default::default();
        for entry in self.site.cluster.audit()?.iter().skip(audit_offset) {
            let is_ours = entry.user_agent.starts_with("drover-spoke/")
                && entry.namespace != "drover-system"
                && entry.resource != "events"
                && !entry.uri.contains("dryRun");
            let name = format!("{} {}", entry.resource, entry.name);
            if is_ours && entry.code == 201 {
                *created.entry(name).or_default() += 1;
            } else if is_ours && entry.verb == "delete" && entry.code < 300 {
                deleted.insert(name);
            }
        }
        let twice: Vec<_> = created.iter().filter(|(_, count)| **count > 1).collect();
        ensure!(twice.is_empty(), "created twice: {twice:?}");
        let removed = |kind: &str| {
            let all = self.uids.keys().filter(move |name| name.starts_with(kind) && !uids.contains_key(*name));
            all.filter_map(|name| Some(name.split_once(' ')?.1.to_owned())).collect::<Vec<_>>()
        };
        let mut wanted: BTreeSet<String> =
            removed("ConfigMap").into_iter().map(|name| format!("configmaps {name}")).collect();
        if !self.uids.is_empty() {
            // A Job is recreated when its template changes.
            wanted.extend(["jobs before".to_owned(), "jobs after".to_owned()]);
        }
        ensure!(deleted == wanted, "deleted {deleted:?}, wanted {wanted:?}");
        Ok(())
    }

    /// All objects with an owner label, by kind and name.
    fn objects(&self) -> Result<BTreeMap<String, Json>> {
        let kinds = "configmaps,jobs,deployments,customresourcedefinitions,widgets";
        let args = ["get", kinds, "-A", "-l", "drover.dev/owner", "-o", "json", "--show-managed-fields"];
        let list: Json = serde_json::from_str(&self.site.kubectl(&args)?)?;
        let items = list["items"].as_array().cloned().unwrap_or_default();
        let text = |one: &Json, pointer| one.pointer(pointer).and_then(Json::as_str).unwrap_or_default().to_owned();
        Ok(items
            .into_iter()
            .map(|one| (format!("{} {}", text(&one, "/kind"), text(&one, "/metadata/name")), one))
            .collect())
    }
}

fn env_number(variable: &str) -> Option<usize> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Repeats the change with ever later kill points, until the change completes without reaching one.
fn each_step(arrives: bool, mut change: impl FnMut(KillPoint) -> Result<Option<String>>) -> Result<()> {
    // The two samples start at different writes, so together they cover more.
    let (first, stride) = tests_tools::quick_or_full((2 + 5 * usize::from(arrives), 13), (1, 1));
    for write in (env_number("DROVER_FROM").unwrap_or(first)..).step_by(stride) {
        let kill_point = KillPoint { write, arrives };
        let started = std::time::Instant::now();
        let killed = change(kill_point).with_context(|| format!("{kill_point:?}"))?;
        eprintln!("{kill_point:?}: {killed:?}, {:.1} s", started.elapsed().as_secs_f64());
        if killed.is_none() {
            return Ok(());
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn recovers_from_kill_before_each_write() -> Result<()> {
    let mut run = Run::start()?;
    each_step(false, |kill_point| run.next(Some(kill_point)))
}

#[test]
#[ignore = "needs an API server"]
fn recovers_from_kill_after_each_write_and_during_a_first_install() -> Result<()> {
    let mut run = Run::start()?;
    each_step(true, |kill_point| run.next(Some(kill_point)))?;
    // A first install has steps that later changes do not have.
    for arrives in [false, true] {
        let name = |kill_point: KillPoint| format!("fresh-{}-{}", kill_point.write, u8::from(arrives));
        each_step(arrives, |kill_point| run.install(&name(kill_point), kill_point))?;
    }
    Ok(())
}
