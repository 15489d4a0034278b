//! Serves `ListObjects`: asks a cluster's spoke for one page of a deployment's objects.

use hub_views::status::page_token::InvalidPageToken;
use proto_model::object_list::{self, Cursor, ObjectHealth, ObjectQuery};
use proto_model::query::{Answer, Question};
use proto_wire::status as wire;
use tonic::{Response, Status};

use super::paging::Page;
use super::{Reply, fleet_wire};
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::limits;
use crate::spokes::{QueryError, SpokeCaller};

pub(crate) struct ObjectQueries {
    pub(super) spokes: SpokeCaller,
}

impl ObjectQueries {
    pub(crate) fn new(spokes: SpokeCaller) -> Self {
        Self { spokes }
    }

    pub(super) async fn list_objects(
        &self,
        caller: Caller,
        request: wire::ListObjectsRequest,
    ) -> Reply<wire::ListObjectsResponse> {
        let request =
            wire::ListObjectsRequest { bundle: caller.deployed_bundle(&request.cluster, request.bundle)?, ..request };
        let mut response = self.list(&request).await?;
        if let Some(visible) = caller.visible() {
            response.objects.iter_mut().for_each(|one| one.message = visible.mask(caller.state.fleet(), &one.message));
        }
        Ok(Response::new(response))
    }

    pub(crate) async fn list(&self, request: &wire::ListObjectsRequest) -> Result<wire::ListObjectsResponse, Status> {
        let (scope, query) = page_query(request.clone())?;
        let answer = self.spokes.ask(&scope.cluster, &scope.bundle, Question::Objects(query)).await?;
        let Answer::Objects(page) = &*answer else { return Err(QueryError::WrongAnswer.into()) };
        let last = page.objects.last().filter(|_| page.has_more);
        Ok(wire::ListObjectsResponse {
            objects: page.objects.iter().map(object).collect(),
            next_page_token: last.map(|last| token_after(last, &scope)).transpose()?.unwrap_or_default(),
            total_size: i32::try_from(page.total).unwrap_or(i32::MAX),
        })
    }
}

/// Returns the request without its paging, to which page tokens are bound, and the page to ask the spoke for.
pub(super) fn page_query(request: wire::ListObjectsRequest) -> Result<(wire::ListObjectsRequest, ObjectQuery), Status> {
    let wire::ListObjectsRequest { cluster, bundle, page_size, page_token } = request;
    if cluster.is_empty() || bundle.is_empty() {
        return Err(invalid_field(
            if cluster.is_empty() { "cluster" } else { "bundle" },
            "cluster and bundle are required; ListBundleDeployments lists them",
        ));
    }
    let scope = wire::ListObjectsRequest { cluster, bundle, ..Default::default() };
    let after = Page::<Cursor>::new(page_size, &page_token, &scope)?.after;
    // An older spoke would close its stream on such a cursor.
    if after.as_ref().is_some_and(|(_, identity)| !object_list::is_listable(identity)) {
        return Err(invalid_field("page_token", InvalidPageToken::Malformed.to_string()));
    }
    let limit = if page_size == 0 { limits::PAGE_ITEMS_DEFAULT as u32 } else { page_size.unsigned_abs() };
    Ok((scope, ObjectQuery { after, limit }))
}

/// The spoke decides where a page ends, so the token is that of a one-item page that has a successor.
pub(super) fn token_after(last: &ObjectHealth, scope: &wire::ListObjectsRequest) -> Result<String, Status> {
    let cursor: Cursor = (last.health, last.object.clone());
    Ok(Page::new(1, "", scope)?.fill([(cursor.clone(), ()), (cursor, ())]).1)
}

pub(super) fn object(listed: &ObjectHealth) -> wire::Object {
    wire::Object {
        group: listed.object.kind.group.clone(),
        kind: listed.object.kind.kind.clone(),
        namespace: listed.object.namespace.clone(),
        name: listed.object.name.clone(),
        health: fleet_wire::health(listed.health).into(),
        message: listed.message.clone(),
    }
}
