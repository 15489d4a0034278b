//! Pulls images ahead of an update, with one short-lived Pod for each image and node.
//!
//! The Pods are the only state. Each query creates the missing ones, deletes those that it no longer names, and reads the
//! progress from the rest, so a restart loses nothing. They have no owner marks, and reconciliation never sees them.

mod nodes;
mod pod;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::prepull::{Cause, PrepullQuery, Problem, Progress, Pull};
use proto_model::variant::ServiceAccount;
use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

use crate::limits;
use crate::port::{Cluster, Failure, Kind, Live, Op, Outcome, PageQuery, Reason, SYSTEM_NAMESPACE};
use nodes::Node;
use pod::{PullPod, State};

/// One query of the hub.
#[derive(Clone, Debug, PartialEq)]
pub struct Prepull {
    pub bundle: String,
    pub query: PrepullQuery,
    pub now_unix_millis: u64,
}

/// The pull and the node of each Pod, by the Pod's name.
type Wanted<'a> = BTreeMap<String, (&'a Pull, &'a str)>;

/// The Namespaces and ServiceAccounts that were read; `None` for a missing one.
type Known = BTreeMap<Identity, Option<Live>>;

impl Prepull {
    /// It may be cancelled at any point.
    pub async fn run(&self, cluster: &dyn Cluster) -> Result<Progress, Failure> {
        let mut progress = Progress::default();
        let mut known = Known::new();
        let pulls = self.possible_pulls(cluster, &mut known, &mut progress).await?;
        let nodes =
            if pulls.is_empty() { Vec::new() } else { list(cluster, "Node", BTreeMap::new(), Node::read).await? };
        let mut missing = self.wanted_pods(&pulls, &nodes, &mut progress);
        let mut unfinished = BTreeMap::<&str, usize>::new();
        let pods = list(cluster, "Pod", pod::labels(Some(&self.bundle)), PullPod::read).await?;
        let movable = movable_pulls(&missing, &pods);
        for pod in pods {
            let Identity { name, namespace, .. } = &pod.identity;
            let Some((pull, node)) = missing.get(name).copied().filter(|(pull, _)| pull.namespace == *namespace) else {
                delete(cluster, &pod).await?;
                continue;
            };
            missing.remove(name);
            if !count(&pod.state, pull, node, movable.contains(&pull), &mut progress) {
                *unfinished.entry(node).or_default() += 1;
                if pod.needs_replacing(self.now_unix_millis) {
                    delete(cluster, &pod).await?;
                }
            }
        }
        missing.retain(|_, (_, node)| {
            let pods = unfinished.entry(*node).or_default();
            *pods += 1;
            *pods <= limits::PREPULL_PODS_PER_NODE_MAX
        });
        for (name, (pull, node)) in missing.into_iter().take(limits::PREPULL_CREATIONS_MAX) {
            let namespace = known.get(&identity("Namespace", "", &pull.namespace));
            let namespace = namespace.and_then(|live| live.as_ref()?.object.as_deref()).unwrap_or(&Json::Null);
            if let Some(reason) = self.create(cluster, pod::manifests(self, &name, pull, node, namespace)).await? {
                progress.problem.get_or_insert_with(|| Problem::new(Cause::Rejected, &pull.image, &reason));
                break;
            }
        }
        Ok(progress)
    }

    /// Adapts the pulls to namespaces and service accounts that only the release will create.
    async fn possible_pulls(
        &self,
        cluster: &dyn Cluster,
        known: &mut Known,
        progress: &mut Progress,
    ) -> Result<Vec<Pull>, Failure> {
        let mut pulls = Vec::new();
        for mut pull in self.query.pulls.clone() {
            if !exists(cluster, identity("Namespace", "", &pull.namespace), known).await? {
                if self.query.account.is_some() || !pull.secrets.is_empty() {
                    let Pull { image, namespace, .. } = pull;
                    progress
                        .add_note(&format!("{image} is left out, because namespace {namespace} does not exist yet"));
                    continue;
                }
                pull.namespace = SYSTEM_NAMESPACE.into();
                (pull.service_account, pull.is_optional) = (String::new(), true);
            }
            let account = identity("ServiceAccount", &pull.namespace, &pull.service_account);
            if !pull.service_account.is_empty() && !exists(cluster, account, known).await? {
                // A controller may give the new account a pull secret.
                (pull.service_account, pull.is_optional) = (String::new(), true);
            }
            pulls.push(pull);
        }
        Ok(pulls)
    }

    fn wanted_pods<'a>(&self, pulls: &'a [Pull], nodes: &'a [Node], progress: &mut Progress) -> Wanted<'a> {
        let mut wanted = Wanted::new();
        for pull in pulls {
            for node in nodes::select(nodes, pull, progress) {
                if progress.total == limits::PREPULL_PODS_MAX {
                    progress.add_note(&format!("only {} pulls are made ahead", limits::PREPULL_PODS_MAX));
                } else if wanted.insert(pod::name(&self.bundle, pull, node), (pull, node)).is_none() {
                    progress.total += 1;
                }
            }
        }
        wanted
    }

    /// Returns the first rejection if no form of the Pod is admitted.
    async fn create(&self, cluster: &dyn Cluster, forms: [Json; 4]) -> Result<Option<String>, Failure> {
        let mut rejection = None;
        for manifest in forms {
            let apply = Op::Apply { manifest, manager: pod::NAME.into(), dry_run: false };
            match execute(cluster, self.query.account.as_ref(), apply).await {
                Ok(_) => return Ok(None),
                Err(failure) if failure.reason.is_final() || failure.reason == Reason::Quota => {
                    rejection.get_or_insert(failure.message);
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(rejection)
    }
}

/// The pulls whose workload can avoid the unfit nodes.
fn movable_pulls<'a>(wanted: &Wanted<'a>, pods: &[PullPod]) -> Vec<&'a Pull> {
    let unfit: BTreeSet<&String> =
        pods.iter().filter(|pod| pod.state.is_node_unfit()).map(|pod| &pod.identity.name).collect();
    let mut movable = Vec::new();
    for (name, (pull, _)) in wanted {
        if !pull.is_daemon && !unfit.contains(name) && !movable.contains(pull) {
            movable.push(*pull);
        }
    }
    movable
}

/// Adds a Pod to the progress, and returns whether it has finished.
fn count(state: &State, pull: &Pull, node: &str, is_movable: bool, progress: &mut Progress) -> bool {
    let (cause, detail) = match state {
        State::Pulling => return false,
        State::Pulled => {
            progress.pulled += 1;
            return true;
        }
        State::Retrying(cause, detail) | State::Ended(cause, detail) => (*cause, detail),
        State::OtherPlatform(detail) => (Cause::NotFound, detail),
    };
    // A node without room for one more Pod says nothing about the image.
    let is_node_left_out = if state.is_node_unfit() { is_movable } else { matches!(state, State::Ended(..)) };
    if is_node_left_out {
        progress.add_note(&format!("{} is left out on node {node}: {detail}", pull.image));
    } else if pull.is_optional && matches!(cause, Cause::Denied | Cause::NotFound | Cause::BackOff) {
        progress.add_note(&format!("{} is left out, because it may need credentials from the release", pull.image));
    } else {
        progress.problem.get_or_insert_with(|| Problem::new(cause, &pull.image, &format!("node {node}: {detail}")));
        return false;
    }
    progress.total -= 1;
    true
}

/// Deletes the pre-pull Pods of all bundles but these, for when the hub has not asked for that.
pub async fn sweep(cluster: &dyn Cluster, active: &BTreeSet<String>) -> Result<(), Failure> {
    let active: BTreeSet<String> = active.iter().map(|bundle| pod::bundle_label(bundle)).collect();
    let mut result = Ok(());
    for pod in list(cluster, "Pod", pod::labels(None), PullPod::read).await? {
        if !active.contains(&pod.bundle_label) {
            result = result.and(delete(cluster, &pod).await);
        }
    }
    result
}

fn identity(kind: &str, namespace: &str, name: &str) -> Identity {
    Identity { kind: GroupKind::of("v1", kind), namespace: namespace.into(), name: name.into() }
}

async fn execute(cluster: &dyn Cluster, account: Option<&ServiceAccount>, op: Op) -> Result<Outcome, Failure> {
    let op = match account {
        Some(account) => Op::As(account.clone(), Box::new(op)),
        None => op,
    };
    match cluster.execute(op).await {
        Outcome::Failed(failure) => Err(failure),
        outcome => Ok(outcome),
    }
}

async fn exists(cluster: &dyn Cluster, identity: Identity, known: &mut Known) -> Result<bool, Failure> {
    if let Some(live) = known.get(&identity) {
        return Ok(live.is_some());
    }
    let outcome = execute(cluster, None, Op::Get { identity: identity.clone(), version: "v1".into() }).await?;
    let live = if let Outcome::Got(live) = outcome { live } else { None };
    Ok(known.entry(identity).or_insert(live).is_some())
}

async fn delete(cluster: &dyn Cluster, pod: &PullPod) -> Result<(), Failure> {
    let (identity, uid, resource_version) = (pod.identity.clone(), pod.uid.clone(), pod.resource_version.clone());
    let delete = Op::Delete { identity, version: "v1".into(), uid, resource_version, orphan: false };
    execute(cluster, pod.creator.as_ref(), delete).await.map(drop)
}

/// Lists in all namespaces, and holds one page of whole objects at a time.
async fn list<T>(
    cluster: &dyn Cluster,
    kind: &str,
    labels: BTreeMap<String, String>,
    read: fn(&Json) -> Option<T>,
) -> Result<Vec<T>, Failure> {
    let kind = Kind { kind: GroupKind::of("v1", kind), version: "v1".into() };
    let mut query = PageQuery {
        kind,
        namespace: String::new(),
        labels,
        fields: BTreeMap::new(),
        page: None,
        needs_only_metadata: false,
    };
    let mut found = Vec::new();
    loop {
        let Outcome::Page { items, next } = execute(cluster, None, Op::ListPage(query.clone())).await? else {
            return Err(Failure::new(Reason::Server, "the API server's response is not a list"));
        };
        found.extend(items.iter().filter_map(read));
        if next.is_none() {
            return Ok(found);
        }
        query.page = next;
    }
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Json) -> &[Json] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}
