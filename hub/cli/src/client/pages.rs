//! Follows the page tokens of `StatusService` calls.

use proto_wire::status as wire;
use proto_wire::status::status_service_client::StatusServiceClient;
use tonic::Response;

use super::{Client, Transport};
use crate::error::Error;

/// A response that may continue on another page.
pub trait Page {
    /// Empty on the last page.
    fn next_page_token(&self) -> &str;
}

macro_rules! pages {
    ($($response:ident),*) => {
        $(impl Page for wire::$response {
            fn next_page_token(&self) -> &str {
                &self.next_page_token
            }
        })*
    };
}

pages!(
    CompareClusterResponse,
    GetSummaryResponse,
    ListAgeRecipientsResponse,
    ListClustersResponse,
    ListPlanClustersResponse,
    ListBundlesResponse,
    ListBundleDeploymentsResponse,
    ListEventsResponse,
    ListRolloutsResponse,
    ListAssignmentsResponse,
    ListImagePoliciesResponse,
    ListVersionsResponse,
    ListObjectsResponse
);

impl Client {
    /// Returns every page of a call, and at least one. `request` gets the page token to send.
    pub async fn status_pages<T: Page>(
        &mut self,
        request: impl AsyncFn(StatusServiceClient<Transport>, String) -> tonic::Result<Response<T>>,
    ) -> Result<Vec<T>, Error> {
        let (mut pages, mut token) = (Vec::new(), String::new());
        loop {
            let page = self.status_call(async |client| request(client, token.clone()).await).await?;
            token = page.next_page_token().to_owned();
            pages.push(page);
            if token.is_empty() {
                return Ok(pages);
            }
        }
    }
}

/// Defines methods that return a whole list as one response, with the applied index of its first page.
macro_rules! lists {
    ($($name:ident, $filtered:ident: $call:ident($request:ident) -> $response:ident;)+) => {
        pages!($($response),+);

        impl Client {
            $(pub async fn $name(&mut self) -> Result<wire::$response, Error> {
                self.$filtered(Default::default()).await
            }

            pub async fn $filtered(&mut self, filter: wire::$request) -> Result<wire::$response, Error> {
                #[allow(clippy::needless_update, reason = "only some requests have a filter")]
                let request = |page_token| wire::$request { page_size: i32::MAX, page_token, ..filter.clone() };
                let pages = self.status_pages(async |mut hub, token| hub.$call(request(token)).await).await?;
                let applied_index = pages.first().map_or(0, |page| page.applied_index);
                let $name = pages.into_iter().flat_map(|page| page.$name).collect();
                Ok(wire::$response { $name, applied_index, next_page_token: String::new() })
            })+
        }
    };
}

lists! {
    sources, sources_where: list_sources(ListSourcesRequest) -> ListSourcesResponse;
    bundles, bundles_where: list_bundle_details(ListBundleDetailsRequest) -> ListBundleDetailsResponse;
    rollouts, rollouts_where: list_rollout_details(ListRolloutDetailsRequest) -> ListRolloutDetailsResponse;
    stages, stages_where: list_stages(ListStagesRequest) -> ListStagesResponse;
    tokens, tokens_where: list_join_tokens(ListJoinTokensRequest) -> ListJoinTokensResponse;
}
