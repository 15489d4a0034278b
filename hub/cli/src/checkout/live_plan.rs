//! `drover plan --live`: has one cluster of each rendering dry-run the added and changed objects.

mod verdict;

use std::collections::BTreeSet;

use hub_render::worktree::plan::live::{self, Candidate, Rendering};
use hub_render::worktree::plan::{ChangeKind, Plan};
use hub_render::worktree::{FleetCluster, SourceRole, Worktree};
use proto_model::apply_order::is_admission;
use proto_model::dry_run;
use proto_wire::status::{DryRunObjectRequest, DryRunObjectResponse, DryRunVerdict, ListPlanClustersRequest};
use serde_json::Value as Json;

use crate::client::Client;
use crate::error::Error;
use crate::output::count;
use crate::output::live_plan::{LiveCheck, LiveObject, LivePlan, LiveVerdict};
use verdict::Circumstances;

const NO_SPOKE: &str = "no cluster with this rendering is connected, in your scope and started with `--ask plan`";

pub(super) struct Checker {
    client: Client,
    /// The clusters that may answer.
    clusters: BTreeSet<String>,
}

impl Checker {
    /// Also adds the hub's clusters to `role`.
    pub(super) async fn connect(mut client: Client, role: &mut SourceRole) -> Result<Self, Error> {
        let source = role.source().to_owned();
        let request = |page_token| ListPlanClustersRequest { source: source.clone(), page_size: i32::MAX, page_token };
        let pages = client.status_pages(async |mut hub, token| hub.list_plan_clusters(request(token)).await).await?;
        let mut clusters = BTreeSet::new();
        for cluster in pages.into_iter().flat_map(|page| page.clusters) {
            clusters.extend(cluster.may_answer.then(|| cluster.name.clone()));
            let known = FleetCluster {
                is_declared: cluster.declared,
                labels: cluster.labels,
                token_labels: cluster.token_labels,
                facts: cluster.facts,
                variables: cluster.variables,
            };
            role.add_fleet_cluster(cluster.name, known);
        }
        Ok(Self { client, clusters })
    }

    pub(super) async fn run(mut self, before: &Worktree, after: &Worktree, plan: &Plan) -> Result<LivePlan, Error> {
        let (mut checks, mut gaps) = (Vec::new(), gaps(after, plan));
        for rendering in live::renderings(before, after) {
            let (bundle, clusters, [old, new]) = (rendering.bundle, rendering.clusters(), rendering.accounts());
            let first = clusters.first().copied().unwrap_or_default();
            match rendering.candidates(first) {
                Err(reason) => {
                    let all = count(clusters.len() as u64, "cluster");
                    gaps.insert(format!("{bundle} in {all}, such as {first}: {reason}"));
                }
                Ok(candidates) if candidates.is_empty() => {
                    gaps.extend((old != new).then(|| format!("the change of the service account of {bundle}")));
                }
                Ok(candidates) => checks.push(self.check(&rendering, &candidates, plan).await?),
            }
        }
        Ok(LivePlan::new(checks, gaps.into_iter().collect()))
    }

    /// Tries the rendering's clusters in turn. If none answers, `fallback` is listed as unchecked.
    async fn check(
        &mut self,
        rendering: &Rendering<'_>,
        fallback: &[Candidate],
        plan: &Plan,
    ) -> Result<LiveCheck, Error> {
        let result = |cluster: Option<&str>, objects| LiveCheck {
            bundle: rendering.bundle.to_owned(),
            cluster: cluster.map(str::to_owned),
            clusters: rendering.clusters().into_iter().map(str::to_owned).collect(),
            objects,
        };
        let mut reason = NO_SPOKE.to_owned();
        for cluster in rendering.clusters() {
            let Some(Ok(candidates)) = self.clusters.contains(cluster).then(|| rendering.candidates(cluster)) else {
                continue;
            };
            let mut objects = Vec::new();
            for candidate in &candidates {
                match self.check_object(rendering, cluster, candidate, plan).await {
                    Ok(object) => objects.push(object),
                    Err(Error::Refused(message) | Error::NotFound(message)) => {
                        reason = message;
                        break;
                    }
                    Err(error) => return Err(error),
                }
            }
            let rest = &candidates[objects.len()..];
            // Another cluster must not overrule a rejection.
            if rest.is_empty() || objects.iter().any(|object| object.verdict == LiveVerdict::Rejected) {
                objects.extend(unchecked(rest, &reason));
                return Ok(result(Some(cluster), objects));
            }
        }
        Ok(result(None, unchecked(fallback, &reason)))
    }

    async fn check_object(
        &mut self,
        rendering: &Rendering<'_>,
        cluster: &str,
        candidate: &Candidate,
        plan: &Plan,
    ) -> Result<LiveObject, Error> {
        let own = plan.changes.iter().filter(|change| change.bundle == rendering.bundle);
        let mut entries = own.flat_map(|change| &change.objects).filter(|entry| entry.object == candidate.identity);
        if let Some(other) = entries.find_map(|entry| entry.also_in.as_ref()) {
            let message = Some(format!("it is also in bundle {other}; remove it from one of them"));
            return Ok(LiveObject { object: candidate.identity.to_string(), verdict: LiveVerdict::Rejected, message });
        }
        let response = self.send(cluster, rendering.bundle, &candidate.manifest).await?;
        let mut has_placeholders = candidate.has_placeholders;
        if has_placeholders
            && verdict::depends_on_values(response.verdict())
            && let Some(control) = &candidate.control
        {
            has_placeholders =
                self.send(cluster, rendering.bundle, control).await?.verdict() != DryRunVerdict::Accepted;
        }
        let changes = plan.changes.iter().filter(|change| change.clusters.iter().any(|name| name == cluster));
        let own = changes.clone().filter(|change| change.bundle == rendering.bundle).flat_map(|change| &change.objects);
        let edited = own.filter(|entry| matches!(entry.kind, ChangeKind::Changed | ChangeKind::Removed));
        let objects = changes.flat_map(|change| &change.objects);
        let applied = objects.filter(|entry| matches!(entry.kind, ChangeKind::Added | ChangeKind::Changed));
        let circumstances = Circumstances {
            changed: applied.map(|entry| &entry.object).collect(),
            follows: candidate.follows.as_ref(),
            admission: edited.map(|entry| &entry.object).find(|object| is_admission(&object.kind)),
            has_placeholders,
            changes_account: rendering.accounts()[1] != response.service_account,
        };
        let (verdict, message) = circumstances.judge(&candidate.identity, response.verdict(), &response.message);
        Ok(LiveObject { object: candidate.identity.to_string(), verdict, message })
    }

    /// A Secret does not leave this process.
    async fn send(&mut self, cluster: &str, bundle: &str, manifest: &Json) -> Result<DryRunObjectResponse, Error> {
        let manifest = manifest.to_string();
        if let Err(finding) = dry_run::parse(&manifest) {
            let verdict = DryRunVerdict::Unchecked.into();
            return Ok(DryRunObjectResponse { verdict, message: finding.message, service_account: String::new() });
        }
        let request = DryRunObjectRequest { cluster: cluster.to_owned(), bundle: bundle.to_owned(), manifest };
        Box::pin(self.client.status_call(async |mut hub| hub.dry_run_object(request.clone()).await)).await
    }
}

fn unchecked(candidates: &[Candidate], reason: &str) -> Vec<LiveObject> {
    let object = |candidate: &Candidate| LiveObject {
        object: candidate.identity.to_string(),
        verdict: LiveVerdict::Unchecked,
        message: Some(reason.to_owned()),
    };
    candidates.iter().map(object).collect()
}

/// The possible changes that have no objects to show for them.
fn gaps(after: &Worktree, plan: &Plan) -> BTreeSet<String> {
    let mut gaps: BTreeSet<String> =
        plan.held.keys().map(|bundle| format!("{bundle} is held by a defect; see `drover lint`")).collect();
    gaps.extend(
        plan.withheld.iter().map(|held| format!("{} is held in some clusters; see `drover lint`", held.bundle)),
    );
    gaps.extend(
        plan.encrypted.iter().map(|value| format!("the encrypted values in {} of {}", value.file, value.bundle)),
    );
    if after.clusters().is_empty() {
        gaps.insert("neither Git nor the hub has a cluster for this source in your scope".into());
    }
    if after.catalog().bundles.is_empty() && plan.changes.is_empty() {
        gaps.insert("the checkout declares no valid bundle; check --source".into());
    }
    gaps
}
