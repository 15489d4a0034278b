//! The calls of `Control` that are not commands in the hub's log.

use proto_wire::control::control_client::ControlClient;
use proto_wire::control::{
    PreviewSuspensionRequest, PreviewSuspensionResponse, RefreshSourceRequest, RefreshSourceResponse,
};

use super::Client;
use crate::error::Error;

impl Client {
    pub async fn preview_suspension(
        &mut self,
        request: &PreviewSuspensionRequest,
    ) -> Result<PreviewSuspensionResponse, Error> {
        self.call_any_replica(|channel| {
            let request = request.clone();
            async move { ControlClient::new(channel).preview_suspension(request).await }
        })
        .await
    }

    /// The hub answers before the request times out, so that a slow Git server is not taken for a slow replica.
    pub async fn refresh_source(&mut self, source: &str) -> Result<RefreshSourceResponse, Error> {
        let wait_secs = u32::try_from(self.request_timeout.as_secs() / 4 * 3).unwrap_or(u32::MAX).max(1);
        self.call_any_replica(|channel| {
            let request = RefreshSourceRequest { source: source.to_owned(), wait_secs };
            async move { ControlClient::new(channel).refresh_source(request).await }
        })
        .await
    }
}
