//! Tests the standard gRPC services: reflection for operators, and health checks for everyone.

use anyhow::{Context as _, Result};
use tests_wire::hub::{Credentials, Hub};
use tests_wire::spoke::Spoke;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

const SERVICES: [&str; 3] = ["drover.control.v1.Control", "drover.enroll.v1.Enroll", "drover.sync.v1.Sync"];

pub(super) async fn reflect(
    hub: &Hub,
    credentials: Option<&Credentials>,
    request: MessageRequest,
) -> Result<MessageResponse, Status> {
    let mut client = ServerReflectionClient::new(hub.channel(credentials).unwrap());
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(request) };
    let mut responses = client.server_reflection_info(tokio_stream::once(request)).await?.into_inner();
    let response = responses.message().await?.ok_or_else(|| Status::internal("no response"))?;
    response.message_response.ok_or_else(|| Status::internal("empty response"))
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn reflection_requires_an_operator_certificate() -> Result<()> {
    let hub = Hub::start()?;
    let list = || MessageRequest::ListServices(String::new());
    let MessageResponse::ListServicesResponse(services) = reflect(&hub, Some(&hub.admin()), list()).await? else {
        panic!("unexpected response type");
    };
    let names: Vec<&str> = services.service.iter().map(|service| service.name.as_str()).collect();
    for service in SERVICES {
        assert!(names.contains(&service), "{service} in {names:?}");
        // grpcurl sends this request before each call.
        let request = MessageRequest::FileContainingSymbol(service.into());
        let response = reflect(&hub, Some(&hub.admin()), request).await?;
        assert!(matches!(response, MessageResponse::FileDescriptorResponse(_)), "{service}");
    }
    let spoke = Spoke::join(&hub, "a").await?;
    let refused = |response: Result<MessageResponse, Status>| response.err().map(|status| status.code());
    assert_eq!(refused(reflect(&hub, None, list()).await), Some(Code::Unauthenticated));
    assert_eq!(refused(reflect(&hub, Some(&spoke.credentials()), list()).await), Some(Code::PermissionDenied));
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn health_reports_serving_for_each_service() -> Result<()> {
    let hub = Hub::start()?;
    for credentials in [Some(hub.admin()), None] {
        let mut client = HealthClient::new(hub.channel(credentials.as_ref())?);
        for service in SERVICES.into_iter().chain([""]) {
            let request = HealthCheckRequest { service: service.into() };
            let response = client.check(request).await.with_context(|| format!("health of {service:?}"))?;
            assert_eq!(response.into_inner().status, 1, "{service:?} serves");
        }
    }
    Ok(())
}
