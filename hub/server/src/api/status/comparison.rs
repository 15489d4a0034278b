//! Serves `CompareCluster`: relays one page from the spoke, and adds what Git has but the spoke was not sent.

use hub_views::status::page_token::InvalidPageToken;
use hub_views::status::unknown_cluster;
use proto_model::comparison::{CURSOR_BYTES_MAX, Compared, Verdict};
use proto_model::live_diff::FieldDiff;
use proto_model::old_tools::{Unit, UnitName};
use proto_model::query::{Answer, Query, Question};
use proto_wire::status as wire;
use tonic::Status;

use super::fleet_wire::count;
use super::{DetailQueries, Reply};
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::spokes::{QueryError, SpokeCaller};

pub(super) async fn page(
    spokes: &SpokeCaller,
    details: &DetailQueries,
    caller: Caller,
    request: wire::CompareClusterRequest,
) -> Reply<wire::CompareClusterResponse> {
    let wire::CompareClusterRequest { cluster, page_token: cursor } = request;
    let clusters = caller.state.fleet().clusters();
    let Some(generation) = clusters.get(&cluster).map(|known| known.generation) else {
        return Err(Status::not_found(unknown_cluster(clusters.keys().map(String::as_str), &cluster).to_string()));
    };
    if cursor.len() > CURSOR_BYTES_MAX {
        return Err(invalid_field("page_token", InvalidPageToken::Malformed.to_string()));
    }
    let question = Question::Compare { cursor, lists_units: true };
    let answer = spokes.send(&cluster, Query { bundle: String::new(), question }).await?;
    let Answer::Comparison(page) = &*answer else { return Err(QueryError::WrongAnswer.into()) };
    let mut response = wire::CompareClusterResponse {
        objects: page.objects.iter().map(object).collect(),
        gaps: page.gaps.clone(),
        next_page_token: page.next.clone(),
        units: page.units.iter().flatten().cloned().map(unit).collect(),
        lists_units: page.units.is_some(),
    };
    let is_behind = page.generation < generation;
    let completed = details.read(caller, move |views, caller| {
        if response.next_page_token.is_empty() {
            let behind = "the spoke has not received its newest assignments; try again";
            response.gaps.extend(is_behind.then(|| behind.to_owned()));
            response.gaps.extend(unsent(&views.status(caller, Some(std::slice::from_ref(&cluster)), &[])));
        }
        Ok(response)
    });
    completed.await
}

/// A bundle with a defect may have no known targets, so every defect counts for every cluster.
fn unsent(status: &wire::FleetStatus) -> Vec<String> {
    let is_incomplete = |source: &&wire::SourceDetails| {
        source.commit.is_empty()
            || !source.error.is_empty()
            || !source.rewind_commit.is_empty()
            || source.defects.iter().any(|defect| !defect.note)
    };
    let sources = status.sources.iter().filter(is_incomplete).map(|source| {
        format!("source {} is not fully fetched and rendered; `drover get sources` shows why", source.name)
    });
    let bundles = status.clusters.iter().flat_map(|cluster| {
        cluster.deployments.iter().filter(|deployment| !deployment.up_to_date).map(move |deployment| {
            let (cluster, bundle) = (&cluster.name, &deployment.bundle);
            format!("{bundle} is not assigned as in Git; `drover explain {cluster} {bundle}` shows why")
        })
    });
    sources.chain(bundles).collect()
}

fn object(compared: &Compared) -> wire::ComparedObject {
    let verdict = match compared.verdict {
        Verdict::Equal => wire::Verdict::Equal,
        Verdict::Different => wire::Verdict::Different,
        Verdict::OnlyOld => wire::Verdict::OnlyOld,
        Verdict::OnlyDrover => wire::Verdict::OnlyDrover,
        Verdict::Unreadable => wire::Verdict::Unreadable,
        Verdict::Hook => wire::Verdict::Hook,
        Verdict::Tool => wire::Verdict::Tool,
    };
    let field = |FieldDiff { pointer, live, bound }| wire::FieldDiff { pointer, live, desired: bound };
    wire::ComparedObject {
        object: compared.object.to_string(),
        verdict: verdict.into(),
        owner: compared.owner.clone(),
        fields: compared.fields.iter().cloned().map(field).collect(),
        fields_omitted: count(compared.fields_more),
        restarts_pods: compared.restarts_pods,
        message: compared.message.clone(),
    }
}

fn unit(Unit { name: own, exists, parent, is_local, is_paused, keeps_objects }: Unit) -> wire::OldToolUnit {
    let name = |UnitName { kind, namespace, name }| wire::OldToolUnitName { kind: kind.to_string(), namespace, name };
    let (name, parent) = (Some(name(own)), parent.map(name));
    wire::OldToolUnit { name, exists, parent, local: is_local, paused: is_paused, keeps_objects }
}
