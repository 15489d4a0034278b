//! Previews suspensions by label selector, and converts their commands to an operator action.

use bytes::Bytes;
use hub_core::access::{NoTargets, SuspensionQuery, SuspensionTargets};
use hub_core::state::command::{BulkSuspension, OperatorAction};
use hub_desired::goal::Bits;
use hub_desired::source::selector::Selector;
use hub_views::status::StatusSource as _;
use proto_model::plural::counted;
use proto_wire::control::{
    PreviewSuspensionRequest, PreviewSuspensionResponse, ResumeClusters, SuspendClusters, SuspensionTarget,
};
use tonic::Status;

use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::limits;
use crate::status::StatusStore;

pub(super) struct BulkRequest {
    target: SuspensionTarget,
    /// `None` resumes.
    duration_millis: Option<u64>,
    digest: Bytes,
}

impl From<SuspendClusters> for BulkRequest {
    fn from(SuspendClusters { target, span_secs, digest }: SuspendClusters) -> Self {
        Self { target: target.unwrap_or_default(), duration_millis: Some(span_secs.saturating_mul(1_000)), digest }
    }
}

impl From<ResumeClusters> for BulkRequest {
    fn from(ResumeClusters { target, digest }: ResumeClusters) -> Self {
        Self { target: target.unwrap_or_default(), duration_millis: None, digest }
    }
}

impl BulkRequest {
    /// Returns the action with its warnings.
    pub(super) fn action(
        &self,
        caller: &Caller,
        status: &StatusStore,
    ) -> Result<(OperatorAction, Vec<String>), Status> {
        let query = query(&self.target, self.duration_millis.is_none())?;
        let targets = select(caller, &query)?;
        if !self.digest.is_empty() && self.digest[..] != targets.digest().0 {
            return Err(Status::failed_precondition(
                "the selected clusters changed after they were shown; review them again",
            ));
        }
        let warnings = warnings(caller, status, &query, &targets);
        let bulk = BulkSuspension {
            selector: self.target.selector.split_whitespace().collect::<Vec<_>>().join(" "),
            clusters: Bits(targets.numbers),
            bundle: query.bundle.map(str::to_owned),
            duration_millis: self.duration_millis,
        };
        Ok((OperatorAction::BulkSuspension(bulk), warnings))
    }
}

pub(super) fn preview(
    caller: &Caller,
    status: &StatusStore,
    request: PreviewSuspensionRequest,
) -> Result<PreviewSuspensionResponse, Status> {
    let target = request.target.unwrap_or_default();
    let query = query(&target, request.resume)?;
    let targets = select(caller, &query)?;
    let warnings = warnings(caller, status, &query, &targets);
    Ok(PreviewSuspensionResponse { digest: targets.digest().0.to_vec().into(), clusters: targets.names, warnings })
}

fn query(target: &SuspensionTarget, is_resume: bool) -> Result<SuspensionQuery<'_>, Status> {
    let max = limits::SUSPENSION_SELECTOR_BYTES_MAX;
    if target.selector.len() > max {
        return Err(invalid_field("selector", format!("the selector is longer than {max} bytes; shorten it")));
    }
    let selector: Selector = target.selector.parse().map_err(|cause| invalid_field("selector", cause))?;
    // An unset variable in a script must not select the whole fleet.
    if selector == Selector::default() {
        return Err(invalid_field("selector", "the selector is empty; give one such as `region=eu`"));
    }
    Ok(SuspensionQuery { selector, bundle: Some(target.bundle.as_str()).filter(|name| !name.is_empty()), is_resume })
}

fn select(caller: &Caller, query: &SuspensionQuery<'_>) -> Result<SuspensionTargets, Status> {
    let fleet = caller.state.fleet();
    let is_known =
        |name: &str| fleet.bundle(name).is_some() && caller.visible().is_none_or(|one| one.has_bundle(fleet, name));
    query.select(fleet, &caller.rights).map_err(|cause| match (cause, query.bundle) {
        (_, Some(bundle)) if !is_known(bundle) => {
            let name: String = bundle.chars().take(200).collect();
            Status::not_found(format!("bundle {name:?} not found; list bundles with `drover get bundles`"))
        }
        (NoTargets::NoMatch, _) => {
            Status::not_found("no cluster matches the selector; list the labels with `drover get clusters`")
        }
        (NoTargets::Denied, bundle) => Status::permission_denied(format!(
            "{} needs the role operator for {} in the matching clusters; `drover whoami` shows the current scope",
            caller.claims.principal.subject,
            bundle.unwrap_or("all sources")
        )),
        (NoTargets::NothingToChange, Some(bundle)) if !query.is_resume => Status::failed_precondition(format!(
            "no matching cluster has {bundle}; list its clusters with `drover status --bundle {bundle}`"
        )),
        (NoTargets::NothingToChange, bundle) => Status::failed_precondition(format!(
            "no matching cluster has a suspension of {} at the hub; list suspensions with `drover status --suspended`",
            bundle.unwrap_or("the whole cluster")
        )),
    })
}

fn warnings(
    caller: &Caller,
    status: &StatusStore,
    query: &SuspensionQuery<'_>,
    targets: &SuspensionTargets,
) -> Vec<String> {
    let (mut offline, mut local, mut replaced) = (0, 0, 0);
    for name in &targets.names {
        let connection = status.connection(name).filter(|connection| connection.connected);
        offline += usize::from(connection.is_none());
        if query.is_resume {
            local += usize::from(!status.locally_suspended(name, query.bundle).is_empty());
        } else {
            replaced += usize::from(caller.state.fleet().holds().has_suspension(name, query.bundle));
        }
    }
    let all = [
        ("Leaves out", targets.denied, "where you lack the operator role"),
        ("Replaces the suspension of", replaced, "and its end time"),
        ("Takes effect in", offline, "only when the spoke connects"),
        ("Other suspensions remain in", targets.still_suspended, "(see `drover status --suspended`)"),
        ("Local suspensions remain in", local, "(run `drover-spoke resume` there)"),
    ];
    let present = all.into_iter().filter(|(_, clusters, _)| *clusters > 0);
    present.map(|(before, clusters, after)| format!("{before} {} {after}", counted(clusters, "cluster"))).collect()
}
