//! The fixture of a conformance case: a cluster accessed both through the spoke's port and as an external client.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;
use spoke_core::port::{Cluster, Depth, Failure, Kind, Live, Observation, Op, Outcome, Reason};
use spoke_kube::{Access, KubeCluster};
use spoke_memory::{Change, Fault, Memory, Verb};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// The field manager of most cases.
pub const MANAGER: &str = "drover/main/x";
/// Timeout for every wait. It is generous because the machine may be under load and timeouts are rare.
const TIMEOUT: Duration = tests_tools::fleet::WAIT;

/// A cluster and a namespace for one case.
pub struct World {
    pub cluster: Arc<dyn Cluster>,
    /// An existing namespace that only this case uses.
    pub namespace: String,
    backend: Backend,
}

/// Direct access to the cluster, for changes made outside Drover.
enum Backend {
    Memory(Memory),
    Kube(Arc<tests_tools::Client>),
}

impl World {
    /// Creates a separate in-memory cluster for the case.
    pub async fn memory(case: &str) -> Self {
        let memory = Memory::volatile(case);
        Self::new(case, Arc::new(memory.clone()), Backend::Memory(memory)).await
    }

    /// Opens a new connection to the real cluster that all cases share.
    pub async fn kube(case: &str) -> Self {
        let real = tokio::task::spawn_blocking(shared).await.unwrap();
        let cluster = connect(&real).await;
        Self::new(case, cluster, Backend::Kube(real)).await
    }

    async fn new(case: &str, cluster: Arc<dyn Cluster>, backend: Backend) -> Self {
        let namespace: String = case.replace('_', "-").chars().take(63).collect();
        let namespace = namespace.trim_end_matches('-').to_owned();
        let world = Self { cluster, namespace, backend };
        let created = world.run(Op::EnsureNamespace(world.namespace.clone())).await;
        assert_eq!(created, Outcome::NamespaceReady);
        world
    }

    /// Keeps other cases, in any process, away from the shared cluster's ledger until the result is dropped.
    #[must_use]
    pub fn lock_ledger(&self) -> Option<std::fs::File> {
        let Backend::Kube(real) = &self.backend else { return None };
        let file = std::fs::File::create(real.dir().join("ledger.lock")).unwrap();
        file.lock().unwrap();
        Some(file)
    }

    /// Another client of the same cluster.
    pub async fn new_client(&self) -> Arc<dyn Cluster> {
        match &self.backend {
            Backend::Memory(memory) => Arc::new(memory.new_client()),
            Backend::Kube(real) => connect(real).await,
        }
    }

    pub async fn run(&self, op: Op) -> Outcome {
        self.cluster.execute(op).await
    }

    /// Applies as [`MANAGER`].
    pub async fn apply(&self, manifest: &Json) -> Outcome {
        self.apply_as(MANAGER, manifest).await
    }

    /// Applies as another manager.
    pub async fn apply_as(&self, manager: &str, manifest: &Json) -> Outcome {
        let (manifest, manager) = (manifest.clone(), manager.into());
        self.run(Op::Apply { manifest, manager, dry_run: false }).await
    }

    pub async fn dry_run(&self, manifest: &Json) -> Outcome {
        self.run(Op::Apply { manifest: manifest.clone(), manager: MANAGER.into(), dry_run: true }).await
    }

    /// Applies and panics on failure.
    pub async fn applied(&self, manifest: &Json) -> Live {
        live(self.apply(manifest).await)
    }

    /// Applies and panics on success.
    pub async fn apply_rejected(&self, manifest: &Json) -> Failure {
        failure(self.apply(manifest).await)
    }

    /// Retries the apply until the kind is served.
    pub async fn apply_when_served(&self, manifest: &Json) -> Live {
        eventually("the kind is served", || async {
            match self.apply(manifest).await {
                Outcome::Applied(live) => Some(live),
                Outcome::Failed(failure) if failure.reason == Reason::NoSuchKind => None,
                other => panic!("apply failed: {other:?}"),
            }
        })
        .await
    }

    pub async fn get(&self, identity: &Identity) -> Option<Live> {
        let op = Op::Get { identity: identity.clone(), version: "v1".into() };
        match self.run(op).await {
            Outcome::Got(found) => found,
            other => panic!("cannot read {identity}: {other:?}"),
        }
    }

    /// Reads the full object and panics if it does not exist.
    pub async fn object(&self, identity: &Identity) -> Json {
        let live = self.get(identity).await.unwrap_or_else(|| panic!("{identity} does not exist"));
        live.object.unwrap().as_ref().clone()
    }

    /// Deletes an object at its current resourceVersion.
    pub async fn delete(&self, identity: &Identity, uid: &str) -> Outcome {
        let get = Op::Get { identity: identity.clone(), version: "v1".into() };
        let present = match self.run(get).await {
            Outcome::Got(Some(live)) => live.resource_version,
            _ => "1".into(),
        };
        self.delete_at(identity, uid, &present).await
    }

    /// Deletes an object with UID and resourceVersion preconditions.
    pub async fn delete_at(&self, identity: &Identity, uid: &str, resource_version: &str) -> Outcome {
        let (uid, resource_version) = (uid.to_owned(), resource_version.to_owned());
        let (identity, version) = (identity.clone(), "v1".into());
        self.run(Op::Delete { identity, version, uid, resource_version, orphan: false }).await
    }

    pub fn watch(&self, kinds: &[(Kind, Depth)]) -> Observer {
        let (sender, receiver) = unbounded_channel();
        let sink = Arc::new(move |seen| drop(sender.send(seen)));
        self.cluster.watch(kinds.iter().cloned().collect::<BTreeMap<_, _>>(), sink.clone());
        Observer { receiver, namespace: self.namespace.clone(), sink }
    }

    /// Applies a JSON merge patch as an external client.
    pub async fn edit(&self, identity: &Identity, patch: Json) {
        match &self.backend {
            Backend::Memory(memory) => {
                let change = |object: &mut Json| json_patch::merge(object, &patch);
                memory.with_state(|state, now| state.edit(identity, "kubectl-patch", change, now)).unwrap();
            }
            Backend::Kube(real) => {
                let patch = patch.to_string();
                kubectl(real, &["patch", "--type=merge", "-p", &patch], identity).await;
            }
        }
    }

    /// Writes an object's status as a controller would.
    pub async fn edit_status(&self, identity: &Identity, status: Json) {
        let patch = serde_json::json!({"status": status});
        match &self.backend {
            Backend::Memory(_) => self.edit(identity, patch).await,
            Backend::Kube(real) => {
                let patch = patch.to_string();
                kubectl(real, &["patch", "--subresource=status", "--type=merge", "-p", &patch], identity).await;
            }
        }
    }

    /// Returns a client without list permission. In memory this affects all clients until `allow_listing` is called.
    pub async fn without_list_permission(&self) -> Arc<dyn Cluster> {
        match &self.backend {
            Backend::Memory(memory) => {
                let fault = Fault { verbs: vec![Verb::List], ..Fault::of(Reason::Forbidden) };
                memory.with_state(|state, _| state.inject_fault(fault));
                Arc::new(memory.clone())
            }
            Backend::Kube(real) => {
                let text = self.kubectl(&["config", "view", "--raw", "--flatten", "-o", "json"]).await;
                let mut config: Json = serde_json::from_str(&text).unwrap();
                config["users"][0]["user"]["as"] = "blind".into();
                let path = real.kubeconfig().with_extension(&self.namespace);
                std::fs::write(&path, config.to_string()).unwrap();
                let access = Access::Kubeconfig { path, context: None };
                Arc::new(KubeCluster::connect(&access, packs(real)).await.unwrap())
            }
        }
    }

    /// Undoes `without_list_permission`.
    pub fn allow_listing(&self) {
        if let Backend::Memory(memory) = &self.backend {
            memory.with_state(|state, _| state.clear_faults());
        }
    }

    /// Creates an object as an external client.
    pub async fn create(&self, manifest: &Json) {
        match &self.backend {
            Backend::Memory(memory) => {
                memory.with_state(|state, now| state.create(manifest, "kubectl-create", now)).unwrap();
            }
            Backend::Kube(real) => {
                let (real, text) = (real.clone(), manifest.to_string());
                let run = move || real.kubectl_text(["create", "-f", "-"], &text);
                tokio::task::spawn_blocking(run).await.unwrap().unwrap();
            }
        }
    }

    pub async fn events(&self, namespace: &str) -> Vec<Json> {
        match &self.backend {
            Backend::Memory(memory) => memory.with_state(|state, _| {
                let all = state.snapshot().into_iter().filter_map(|change| match change {
                    Change::Put(identity, body, _) if identity.namespace == namespace => Some((identity, body)),
                    _ => None,
                });
                let events = all.filter(|(identity, _)| identity.kind.is("", "Event"));
                events.map(|(_, body)| serde_json::from_slice(&body).unwrap()).collect()
            }),
            Backend::Kube(_) => {
                let text = self.kubectl(&["get", "events", "-n", namespace, "-o", "json"]).await;
                let list: Json = serde_json::from_str(&text).unwrap();
                list["items"].as_array().unwrap().clone()
            }
        }
    }

    /// The output of `kubectl describe`, or `None` for the in-memory cluster.
    pub async fn described(&self, identity: &Identity) -> Option<String> {
        match &self.backend {
            Backend::Memory(_) => None,
            Backend::Kube(_) => {
                let kind = format!("{}.{}", identity.kind.kind, identity.kind.group);
                let kind = kind.trim_end_matches('.');
                let namespace = if identity.namespace.is_empty() { "default" } else { &identity.namespace };
                Some(self.kubectl(&["describe", kind, &identity.name, "-n", namespace]).await)
            }
        }
    }

    /// Creates an object with client-side `kubectl apply`.
    pub async fn apply_by_hand(&self, manifest: &Json) {
        match &self.backend {
            Backend::Memory(memory) => {
                let mut manifest = manifest.clone();
                let last = "kubectl.kubernetes.io/last-applied-configuration";
                manifest["metadata"]["annotations"][last] = "{}".into();
                memory.with_state(|state, now| state.create(&manifest, "kubectl-client-side-apply", now)).unwrap();
            }
            Backend::Kube(real) => {
                let (real, text) = (real.clone(), manifest.to_string());
                let run = move || real.kubectl_text(["apply", "-f", "-"], &text);
                tokio::task::spawn_blocking(run).await.unwrap().unwrap();
            }
        }
    }

    /// Scales an object as an autoscaler would.
    pub async fn scale(&self, identity: &Identity, replicas: u32) {
        let manager = "kube-controller-manager";
        match &self.backend {
            Backend::Memory(memory) => {
                memory.with_state(|state, now| state.scale(identity, manager, replicas, now)).unwrap();
            }
            Backend::Kube(real) => {
                let patch = serde_json::json!({"spec": {"replicas": replicas}}).to_string();
                let manager = format!("--field-manager={manager}");
                let args = ["patch", "--subresource=scale", "--type=merge", &manager, "-p", &patch];
                kubectl(real, &args, identity).await;
            }
        }
    }

    /// Deletes an object as an external client, without waiting for finalizers.
    pub async fn remove(&self, identity: &Identity) {
        match &self.backend {
            Backend::Memory(memory) => {
                assert!(memory.with_state(|state, now| state.remove(identity, now)));
            }
            Backend::Kube(real) => kubectl(real, &["delete", "--wait=false"], identity).await,
        }
    }
}

impl World {
    /// Installs the process-wide TLS crypto provider.
    pub fn install_provider() {
        // Fails if another test in this process has already installed it.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    }

    /// Runs kubectl and returns its output. Requires the real cluster.
    pub async fn kubectl(&self, args: &[&str]) -> String {
        let Backend::Kube(real) = &self.backend else { panic!("no kubectl for a cluster in memory") };
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let real = real.clone();
        tokio::task::spawn_blocking(move || real.kubectl_text(args, "")).await.unwrap().unwrap()
    }
}

/// Receives the observations of a watch.
pub struct Observer {
    receiver: UnboundedReceiver<Observation>,
    namespace: String,
    sink: Arc<dyn Fn(Observation) + Send + Sync>,
}

impl Observer {
    pub fn sink(&self) -> Arc<dyn Fn(Observation) + Send + Sync> {
        self.sink.clone()
    }

    /// Returns the next observation, skipping objects outside the case's namespace.
    pub async fn next(&mut self) -> Observation {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            let seen = tokio::time::timeout_at(deadline, self.receiver.recv()).await;
            let seen = seen.expect("timed out waiting for a watch event").expect("the watch ended");
            let elsewhere = match &seen {
                Observation::Seen(live) => live.identity.namespace != self.namespace,
                Observation::Gone { identity, .. } => identity.namespace != self.namespace,
                _ => false,
            };
            if !elsewhere {
                return seen;
            }
        }
    }

    /// Skips observations until the predicate matches.
    pub async fn until<T>(&mut self, mut predicate: impl FnMut(&Observation) -> Option<T>) -> T {
        loop {
            if let Some(found) = predicate(&self.next().await) {
                return found;
            }
        }
    }

    /// Skips observations until the initial list is complete.
    pub async fn until_listed(&mut self) {
        self.until(|seen| matches!(seen, Observation::Listed(_)).then_some(())).await;
    }

    /// Returns the object once it has been seen and the initial list is complete. The API server may list from a stale
    /// cache and send the object afterwards.
    pub async fn listed_object(&mut self, uid: &str) -> Live {
        let (mut receiver, mut is_listed) = (None, false);
        loop {
            match self.next().await {
                Observation::Seen(live) if live.uid == uid => receiver = Some(live),
                Observation::Listed(_) => is_listed = true,
                _ => {}
            }
            if let Some(live) = receiver.take_if(|_| is_listed) {
                return live;
            }
        }
    }

    /// Returns the next added or modified object.
    pub async fn next_live(&mut self) -> Live {
        self.until(|seen| match seen {
            Observation::Seen(live) => Some(live.clone()),
            _ => None,
        })
        .await
    }
}

/// Polls until `poll` returns a value, and panics on timeout.
pub async fn eventually<T, F: Future<Output = Option<T>>>(description: &str, mut poll: impl FnMut() -> F) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = poll().await {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out after {TIMEOUT:?} waiting until {description}");
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
}

/// Unwraps a successful apply.
pub fn live(outcome: Outcome) -> Live {
    match outcome {
        Outcome::Applied(live) => live,
        other => panic!("apply failed: {other:?}"),
    }
}

/// Unwraps a failed request.
pub fn failure(outcome: Outcome) -> Failure {
    match outcome {
        Outcome::Failed(failure) => failure,
        other => panic!("expected a failure, got {other:?}"),
    }
}

/// A kind at v1.
pub fn kind(group: &str, kind: &str) -> Kind {
    Kind { kind: GroupKind { group: group.into(), kind: kind.into() }, version: "v1".into() }
}

async fn kubectl(real: &Arc<tests_tools::Client>, args: &[&str], identity: &Identity) {
    let mut all: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    all.push(match identity.kind.group.as_str() {
        "" => identity.kind.kind.clone(),
        group => format!("{}.{group}", identity.kind.kind),
    });
    all.push(identity.name.clone());
    if !identity.namespace.is_empty() {
        all.push(format!("--namespace={}", identity.namespace));
    }
    let real = real.clone();
    tokio::task::spawn_blocking(move || real.kubectl_text(all, "")).await.unwrap().unwrap();
}

async fn connect(real: &tests_tools::Client) -> Arc<dyn Cluster> {
    World::install_provider();
    let access = Access::Kubeconfig { path: real.kubeconfig(), context: None };
    Arc::new(KubeCluster::connect(&access, packs(real)).await.unwrap())
}

/// The directory for ledger packs that do not fit in the cluster, shared by all its clients.
fn packs(real: &tests_tools::Client) -> PathBuf {
    real.dir().join("packs")
}

/// The cluster of the whole test run or, under plain `cargo test`, one that ends with this process.
fn shared() -> Arc<tests_tools::Client> {
    static OWN: LazyLock<tests_tools::Cluster> = LazyLock::new(|| {
        let options = tests_tools::Options { dir: Some(work_dir()), ..tests_tools::Options::full("conformance") };
        tests_tools::Cluster::start(options).unwrap()
    });
    Arc::new(tests_tools::Client::shared().unwrap_or_else(|| OWN.clone()))
}

/// Returns this process's directory, which is kept until the next run to help with debugging.
fn work_dir() -> PathBuf {
    let all = std::env::temp_dir().join("drover-conformance");
    let running = |dir: &Path| dir.file_name().is_some_and(|pid| Path::new("/proc").join(pid).exists());
    for old in std::fs::read_dir(&all).into_iter().flatten().flatten() {
        if !running(&old.path()) {
            let _ = std::fs::remove_dir_all(old.path());
        }
    }
    all.join(std::process::id().to_string())
}
