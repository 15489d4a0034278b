//! Watches the ConfigMaps of several clusters and records when each change arrives.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{Stream, StreamExt as _};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, Config};
use parking_lot::Mutex;
use tokio::task::JoinSet;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The polling interval. It does not affect precision, because the watches record their own timestamps.
const POLL: Duration = Duration::from_millis(5);

/// The value of each ConfigMap and the time it was observed, by namespace and name.
type Observations = BTreeMap<(String, String), (String, Instant)>;

/// Watches of all ConfigMaps in some clusters, stopped on drop.
pub(super) struct Watched {
    observed: Vec<Arc<Mutex<Observations>>>,
    _tasks: JoinSet<()>,
}

impl Watched {
    pub(super) async fn start(kubeconfigs: &[PathBuf]) -> Result<Self> {
        let (mut all, mut tasks) = (Vec::new(), JoinSet::new());
        for kubeconfig in kubeconfigs {
            let observed = Arc::new(Mutex::new(Observations::new()));
            let api: Api<ConfigMap> = Api::all(client(kubeconfig).await?);
            let events = watcher(api, watcher::Config::default()).default_backoff();
            tasks.spawn(follow(events, Arc::clone(&observed)));
            all.push(observed);
        }
        Ok(Self { observed: all, _tasks: tasks })
    }

    /// Waits until `count` ConfigMaps of a namespace have `value` in every cluster, and returns when the first and
    /// the last were observed.
    pub(super) async fn wait_for_value(&self, namespace: &str, count: usize, value: &str) -> Result<Range<Instant>> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let times: Option<Vec<Vec<Instant>>> =
                self.observed.iter().map(|observed| times_of(observed, namespace, count, value)).collect();
            let times = times.unwrap_or_default().concat();
            if let Some((first, last)) = times.iter().min().zip(times.iter().max()) {
                return Ok(*first..*last);
            }
            ensure!(Instant::now() < deadline, "{value} is not applied in {namespace} of every cluster");
            tokio::time::sleep(POLL).await;
        }
    }
}

/// When each ConfigMap got `value`, or `None` while fewer than `count` have it.
fn times_of(observed: &Mutex<Observations>, namespace: &str, count: usize, value: &str) -> Option<Vec<Instant>> {
    let observed = observed.lock();
    let matching = observed.iter().filter(|((of, _), (now, _))| of == namespace && now == value);
    let times: Vec<Instant> = matching.map(|(_, (_, time))| *time).collect();
    (times.len() >= count).then_some(times)
}

async fn follow(events: impl Stream<Item = watcher::Result<Event<ConfigMap>>>, observed: Arc<Mutex<Observations>>) {
    let mut events = std::pin::pin!(events);
    // The stream restarts a failed watch itself.
    while let Some(event) = events.next().await {
        if let Ok(Event::Apply(object) | Event::InitApply(object)) = event {
            let value = object.data.and_then(|mut data| data.remove("value")).unwrap_or_default();
            let key = (object.metadata.namespace.unwrap_or_default(), object.metadata.name.unwrap_or_default());
            observed.lock().insert(key, (value, Instant::now()));
        }
    }
}

pub(super) async fn client(kubeconfig: &Path) -> Result<Client> {
    let config = Kubeconfig::read_from(kubeconfig).context("the kubeconfig cannot be read")?;
    let config = Config::from_custom_kubeconfig(config, &KubeConfigOptions::default()).await?;
    Ok(Client::try_from(config)?)
}
