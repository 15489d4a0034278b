//! Serves `drover plan --live`: lists the clusters to render for, and relays each unmerged object to a spoke.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::access::{Role, Visible};
use hub_core::state::Cluster;
use hub_desired::live_plan::Merged;
use proto_model::dry_run::{Finding, Verdict};
use proto_model::name::check_full_bundle;
use proto_model::query::{Answer, Query, QueryKind, Question};
use proto_wire::status as wire;
use tonic::{Response, Status};

use super::Reply;
use super::paging::Page;
use crate::ROOT_SOURCE;
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::api::read::read;
use crate::spokes::{QueryError, SpokeCaller};
use crate::storage::BodyCache;

#[derive(Clone)]
pub(crate) struct LivePlans {
    pub(crate) spokes: SpokeCaller,
    pub(crate) bodies: Arc<BodyCache>,
}

/// A caller's permissions for live plans of one source.
struct Reach<'a> {
    caller: &'a Caller,
    source: &'a str,
    merged: Merged,
    /// Where the caller may plan; `None` for everywhere.
    operated: Option<Visible>,
}

impl<'a> Reach<'a> {
    fn new(bodies: &BodyCache, caller: &'a Caller, source: &'a str) -> Result<Self, Status> {
        let fleet = caller.state.fleet();
        let operated = caller.rights.scope(Role::Planner).map(|scope| scope.evaluate(fleet));
        let not_found = || {
            Status::not_found(format!(
                "source {source:.200} not found among those that you may plan for; check --as, and `drover whoami`"
            ))
        };
        if !fleet.sources().contains_key(source) || operated.as_ref().is_some_and(|scope| !scope.has_source(source)) {
            return Err(not_found());
        }
        let catalog = |name: &str| {
            let head = fleet.sources().get(name).and_then(|known| known.head.as_ref());
            head.and_then(|head| bodies.catalog(&head.catalog)).ok_or_else(|| {
                Status::failed_precondition(format!("the hub has not read source {name} yet; see `drover get sources`"))
            })
        };
        let may = match source {
            ROOT_SOURCE => None,
            _ => Some(catalog(ROOT_SOURCE)?.sources.get(source).ok_or_else(not_found)?.spec.may.clone()),
        };
        Ok(Self { caller, source, merged: Merged { catalog: Arc::unwrap_or_clone(catalog(source)?), may }, operated })
    }

    fn covers(&self, name: &str, cluster: &Cluster) -> bool {
        let fleet = self.caller.state.fleet();
        cluster.is_assignable()
            && !cluster.declaration_removed
            && self.operated.as_ref().is_none_or(|scope| scope.has_deployment(fleet, name, self.source))
            && self.merged.may.as_ref().is_none_or(|may| may.can_target(&cluster.labels()))
    }
}

impl LivePlans {
    pub(super) fn clusters(
        &self,
        caller: &Caller,
        request: &wire::ListPlanClustersRequest,
    ) -> Result<wire::ListPlanClustersResponse, Status> {
        let page = Page::<String>::new(request.page_size, &request.page_token, &request.source)?;
        let source = if request.source.is_empty() { ROOT_SOURCE } else { request.source.as_str() };
        let reach = Reach::new(&self.bodies, caller, source)?;
        let bundles = reach.merged.catalog.bundles.values();
        let used: BTreeSet<&str> = bundles.flat_map(|item| item.spec.variables.keys()).map(String::as_str).collect();
        let is_shown = |key: &str| reach.operated.is_none() || used.contains(key.rsplit('/').next().unwrap_or(key));
        let all = caller.state.fleet().clusters().iter();
        let covered = all.filter(|(name, cluster)| Some(*name) > page.after.as_ref() && reach.covers(name, cluster));
        let (clusters, next_page_token) = page.fill(covered.map(|(name, cluster)| {
            let mut variables = cluster.reported_variables().cloned().unwrap_or_default();
            variables.retain(|key, _| is_shown(key));
            let listed = wire::PlanCluster {
                name: name.clone(),
                declared: cluster.declared.is_some(),
                labels: cluster.labels(),
                token_labels: (*cluster.token_labels).clone(),
                facts: cluster.facts().clone(),
                variables,
                may_answer: self.spokes.may_answer(name, QueryKind::DryRun),
            };
            (name.clone(), listed)
        }));
        Ok(wire::ListPlanClustersResponse { clusters, next_page_token })
    }

    pub(super) async fn dry_run(
        &self,
        caller: Caller,
        request: wire::DryRunObjectRequest,
    ) -> Reply<wire::DryRunObjectResponse> {
        check_full_bundle(&request.bundle).map_err(|error| invalid_field("bundle", error.to_string()))?;
        let (bodies, cluster, bundle) = (self.bodies.clone(), request.cluster.clone(), request.bundle.clone());
        let admitted = read(caller.clone(), move |caller| {
            let wire::DryRunObjectRequest { cluster, bundle, manifest } = request;
            let reach = Reach::new(&bodies, caller, bundle.split('/').next().unwrap_or_default())?;
            if !caller.state.fleet().clusters().get(&cluster).is_some_and(|known| reach.covers(&cluster, known)) {
                return Err(Status::not_found(format!(
                    "cluster {cluster:.200} not found among those that you operate and that the source may target; \
                     check `drover whoami` and may.clusters"
                )));
            }
            Ok(reach.merged.admit(&bundle, manifest))
        });
        let query = match admitted.await?.into_inner() {
            Ok(query) => query,
            Err(finding) => return Ok(response(&caller, &finding, String::new())),
        };
        let account = query.account.as_ref().map(|account| format!("{}/{}", account.namespace, account.name));
        tracing::info!(actor = %caller.actor(), %cluster, %bundle, "dry-running an unmerged object");
        let answer = self.spokes.send(&cluster, Query { bundle, question: Question::DryRun(query) }).await?;
        let Answer::DryRun(finding) = &*answer else { return Err(QueryError::WrongAnswer.into()) };
        Ok(response(&caller, finding, account.unwrap_or_default()))
    }
}

fn response(caller: &Caller, finding: &Finding, service_account: String) -> Response<wire::DryRunObjectResponse> {
    let verdict = match finding.verdict {
        Verdict::Accepted => wire::DryRunVerdict::Accepted,
        Verdict::Unchecked => wire::DryRunVerdict::Unchecked,
        Verdict::UnknownKind => wire::DryRunVerdict::UnknownKind,
        Verdict::UnknownField => wire::DryRunVerdict::UnknownField,
        Verdict::Invalid => wire::DryRunVerdict::Invalid,
        Verdict::Denied => wire::DryRunVerdict::Denied,
        Verdict::Forbidden => wire::DryRunVerdict::Forbidden,
        Verdict::NotPermitted => wire::DryRunVerdict::NotPermitted,
    };
    let masked = caller.visible().map(|visible| visible.mask(caller.state.fleet(), &finding.message));
    let message = masked.unwrap_or_else(|| finding.message.clone());
    Response::new(wire::DryRunObjectResponse { verdict: verdict.into(), message, service_account })
}
