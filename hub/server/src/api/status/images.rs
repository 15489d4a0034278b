//! Answers `ListImagePolicies`. Only the leader knows the results of polls, so the other replicas ask it.

use std::sync::Arc;

use hub_desired::image_polling::{PolicyState, PolicyStatus};
use hub_desired::source::catalog::sanitize;
use hub_raft::Leader;
use prost::Message as _;
use proto_wire::{peer, status as wire};
use tonic::{Code, Response, Status};

use super::Reply;
use super::fleet_wire::convert_enum;
use super::paging::Page;
use crate::api::auth::Caller;
use crate::limits;
use crate::replicas::{Replicas, with_timeout};
use crate::sources::Triggers;

pub(crate) struct ImageQueries {
    pub(crate) triggers: Arc<Triggers>,
    pub(crate) replicas: Replicas,
}

impl ImageQueries {
    /// A policy's marked lines span its whole source, so a caller must be allowed to read all of that.
    pub(super) async fn list_image_policies(
        &self,
        caller: Caller,
        request: wire::ListImagePoliciesRequest,
    ) -> Reply<wire::ListImagePoliciesResponse> {
        let visible = caller.visible();
        let sources = caller.state.fleet().sources().keys();
        let sources = sources.filter(|name| visible.as_ref().is_none_or(|one| one.has_whole_source(name))).cloned();
        let request = peer::ImagesRequest { request: request.encode_to_vec().into(), sources: sources.collect() };
        let leader = *self.replicas.leader().borrow();
        let answer = match leader {
            Leader::Other(id) => {
                with_timeout(self.replicas.client(id)?.images(request)).await.map(Response::into_inner)
            }
            _ => list_on_leader(&self.triggers, request),
        };
        let response = match answer {
            Err(status) if status.code() != Code::InvalidArgument => return Err(no_leader()),
            answer => answer?,
        };
        let response = wire::ListImagePoliciesResponse::decode(response.response);
        response.map(Response::new).map_err(|error| Status::internal(error.to_string()))
    }
}

fn no_leader() -> Status {
    Status::unavailable("only the hub's leader knows the status of image policies, and it is not available; try again")
}

pub(crate) fn list_on_leader(triggers: &Triggers, asked: peer::ImagesRequest) -> Result<peer::ImagesResponse, Status> {
    let request = wire::ListImagePoliciesRequest::decode(asked.request);
    let request = request.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let query = wire::ListImagePoliciesRequest::default();
    let page = Page::<(String, String)>::new(request.page_size, &request.page_token, &query)?;
    let response = triggers.images.with(|scheduler| {
        let all = scheduler.statuses().filter(|one| asked.sources.iter().any(|source| source == one.source));
        let all: Vec<_> = all.map(|one| ((one.source.to_owned(), one.name.to_owned()), one)).collect();
        let total_size = i32::try_from(all.len()).unwrap_or(i32::MAX);
        let rest = all.into_iter().filter(|(key, _)| Some(key) > page.after.as_ref());
        let (image_policies, next_page_token) = page.fill(rest.map(|(key, one)| (key, to_wire(&one))));
        wire::ListImagePoliciesResponse { image_policies, next_page_token, total_size }
    });
    Ok(peer::ImagesResponse { response: response.ok_or_else(no_leader)?.encode_to_vec().into() })
}

fn to_wire(policy: &PolicyStatus<'_>) -> wire::ImagePolicy {
    let text = |text: &str| sanitize(text, limits::DEFECT_BYTES_MAX);
    let markers = policy.current.iter().take(limits::IMAGE_MARKERS_LISTED_MAX).map(|one| wire::ImageMarker {
        file: text(&one.path),
        line: one.line,
        tag: text(one.tag.as_deref().unwrap_or_default()),
        digest: text(one.digest.as_deref().unwrap_or_default()),
    });
    let mut current_tags: Vec<&str> = policy.current.iter().filter_map(|one| one.tag.as_deref()).collect();
    current_tags.sort_unstable();
    current_tags.dedup();
    wire::ImagePolicy {
        source: policy.source.into(),
        name: policy.name.into(),
        repository: policy.repository.clone(),
        state: state(policy.state).into(),
        message: text(&policy.message),
        newest_tag: policy.newest.map(|image| image.tag.clone()).unwrap_or_default(),
        newest_digest: policy.newest.map(|image| image.digest.clone()).unwrap_or_default(),
        poll_time: proto_wire::timestamp(policy.polled_unix_millis),
        current_tags: current_tags.into_iter().take(limits::IMAGE_MARKERS_LISTED_MAX).map(text).collect(),
        markers: markers.collect(),
        markers_total: u32::try_from(policy.current.len()).unwrap_or(u32::MAX),
        pull_request_url: text(policy.pull_request.unwrap_or_default()),
    }
}

convert_enum!(state, PolicyState, ImagePolicyState:
    Error Unsigned Reverted Declined Ahead Unused PullRequestOpen BranchPushed Pending UpToDate);
