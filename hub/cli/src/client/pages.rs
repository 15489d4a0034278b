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
    GetSummaryResponse,
    ListAgeRecipientsResponse,
    ListClustersResponse,
    ListBundlesResponse,
    ListBundleDeploymentsResponse,
    ListRolloutsResponse,
    ListEventsResponse,
    ListAssignmentsResponse,
    ListImagePoliciesResponse,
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
