//! Tests authorization by client certificate, and certificate expiry, renewal and revocation.

use std::time::SystemTime;

use anyhow::{Result, ensure};
use hub_server::identity::{Authority, Context, Name, Role};
use hub_server::limits;
use proto_model::delta::{Refusal, ToHub, ToSpoke};
use proto_wire::control::execute_request::Command;
use proto_wire::control::{ExecuteRequest, RevokeCluster};
use proto_wire::status::GetSummaryRequest;
use rcgen::KeyPair;
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, program};
use tests_wire::hub::{Credentials, Hub, ago, csr, issue};
use tests_wire::poll_until;
use tests_wire::spoke::Spoke;
use tonic::{Code, Status};

fn revoke(cluster: &str) -> Command {
    Command::RevokeCluster(RevokeCluster { cluster: cluster.into() })
}

/// The status API's error code for these credentials, if any.
async fn status(hub: &Hub, credentials: Option<&Credentials>) -> Option<Code> {
    let response = hub.status_client(credentials).unwrap().get_summary(GetSummaryRequest::default()).await;
    response.err().map(|status| status.code())
}

/// The sync service's error code for these credentials, if any.
async fn connect(hub: &Hub, credentials: Option<&Credentials>) -> Option<Code> {
    let nothing = tokio_stream::pending();
    let response = tests_wire::raw::connect(hub.channel(credentials).unwrap(), nothing).await;
    response.err().map(|status| status.code())
}

/// Whether the TLS handshake failed, so that the call never reached a service.
async fn is_refused_by_tls(hub: &Hub, credentials: &Credentials) -> bool {
    let service_codes = [Code::Unauthenticated, Code::PermissionDenied];
    let responses = [status(hub, Some(credentials)).await, connect(hub, Some(credentials)).await];
    responses.iter().all(|code| code.is_some_and(|code| !service_codes.contains(&code)))
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn only_joining_works_without_a_certificate() -> Result<()> {
    let hub = Hub::start()?;
    assert_eq!(status(&hub, None).await, Some(Code::Unauthenticated));
    assert_eq!(connect(&hub, None).await, Some(Code::Unauthenticated));
    Spoke::join(&hub, "a").await.map(drop)
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn tls_rejects_certificate_from_another_ca() -> Result<()> {
    let hub = Hub::start()?;
    let (other, _) = Authority::create(&hub.context.hub_id, SystemTime::now())?;
    for name in [Name::Cluster("a".into()), Name::Operator { role: Role::Admin, name: "ann".into() }] {
        let foreign = issue(&other, &name, SystemTime::now())?;
        assert!(is_refused_by_tls(&hub, &foreign).await, "{name:?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn rejects_certificate_with_another_hub_id() -> Result<()> {
    let hub = Hub::start()?;
    // The same CA signs these, so only the hub id in the name differs.
    let other = hub.authority_of("ffffffffffffffffffffffffffffffff")?;
    for name in [Name::Cluster("a".into()), Name::Operator { role: Role::Admin, name: "ann".into() }] {
        let foreign = issue(&other, &name, SystemTime::now())?;
        assert_eq!(status(&hub, Some(&foreign)).await, Some(Code::Unauthenticated));
        assert_eq!(connect(&hub, Some(&foreign)).await, Some(Code::Unauthenticated));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn operators_cannot_sync_and_clusters_cannot_use_the_control_api() -> Result<()> {
    let hub = Hub::start()?;
    let spoke = Spoke::join(&hub, "a").await?;
    assert_eq!(connect(&hub, Some(&hub.admin())).await, Some(Code::PermissionDenied));
    assert_eq!(status(&hub, Some(&spoke.credentials())).await, Some(Code::PermissionDenied));
    assert_eq!(status(&hub, Some(&hub.admin())).await, None);
    assert_eq!(connect(&hub, Some(&spoke.credentials())).await, None);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn viewer_can_read_but_not_execute() -> Result<()> {
    let hub = Hub::start()?;
    let file = hub.fleet.dir().join("viewer.json");
    let mut operator = std::process::Command::new(program("drover-hub")?);
    operator.args(["operator", "--name", "eve", "--role", "viewer", "--dir"]).arg(hub.fleet.hub_dir());
    tests_tools::fleet::run({
        operator.arg("--context").arg(&file);
        operator
    })?;
    let context: Context = serde_json::from_slice(&std::fs::read(&file)?)?;
    let viewer = Credentials { certificate: context.certificate, key: context.key };
    assert_eq!(status(&hub, Some(&viewer)).await, None);
    let request =
        ExecuteRequest { request_id: "eve-1".into(), command: Some(revoke("a")), ..ExecuteRequest::default() };
    let refused = hub.control(Some(&viewer))?.execute(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    hub.status_until(|status| status.clusters.iter().any(|item| item.name == "a")).await?;
    // The CLI has a dedicated exit code for this.
    let mut command = std::process::Command::new(program("drover")?);
    command.args(["cluster", "revoke", "a"]).env("DROVER_CONTEXT", &file);
    let output = tests_tools::process::output(command)?;
    assert_eq!(output.status.code(), Some(4), "{}", String::from_utf8_lossy(&output.stderr));
    ensure!(!hub.cluster("a").await?.revoked);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn expired_certificate_can_only_be_renewed() -> Result<()> {
    let hub = Hub::start()?;
    let mut spoke = Spoke::join(&hub, "a").await?;
    let name = Name::Cluster("a".into());
    let good = spoke.certificate.clone();
    spoke.certificate = hub.sign(&spoke.key, &name, ago(limits::CERTIFICATE_SECS + 60))?;
    assert!(is_refused_by_tls(&hub, &spoke.credentials()).await);
    let admin = Name::Operator { role: Role::Admin, name: "ann".into() };
    let expired = issue(&hub.identity.authority(), &admin, ago(limits::OPERATOR_CERTIFICATE_SECS + 60))?;
    assert!(is_refused_by_tls(&hub, &expired).await);

    // Only the enrolled key can renew it, and only within the grace period.
    let code = |response: Result<_, Status>| response.err().map(|status: Status| status.code());
    let renewed = hub.renew(&spoke.certificate, &spoke.key).await?;
    let other = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    assert_eq!(code(hub.renew(&spoke.certificate, &other).await.map(drop)), Some(Code::PermissionDenied));
    let stolen = hub.sign(&other, &name, ago(limits::CERTIFICATE_SECS + 60))?;
    assert_eq!(code(hub.renew(&stolen, &other).await.map(drop)), Some(Code::PermissionDenied));
    let ancient = ago(limits::CERTIFICATE_SECS + limits::CERTIFICATE_GRACE_SECS + 60);
    let ancient = hub.sign(&spoke.key, &name, ancient)?;
    assert_eq!(code(hub.renew(&ancient, &spoke.key).await.map(drop)), Some(Code::PermissionDenied));
    spoke.certificate = String::from_utf8(renewed.certificates.to_vec())?;
    assert_ne!(spoke.certificate, good);
    let mut stream = spoke.connect(&hub).await?;
    spoke.sync_until(&mut stream, |spoke| !spoke.entries.is_empty()).await
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn stream_ends_when_its_certificate_expires() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, _) = Spoke::attached(&hub, "a").await?;
    spoke.certificate = hub.sign(&spoke.key, &Name::Cluster("a".into()), ago(limits::CERTIFICATE_SECS - 10))?;
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::Retry);
    // The stream and the TLS layer may see the expiry at slightly different times.
    let (hub, expired) = (&hub, spoke.credentials());
    poll_until("TLS rejects the expired certificate", async || Ok(is_refused_by_tls(hub, &expired).await)).await
}

/// `a_revoked_stream_ends_within_a_second` checks the delay, on a paused clock.
#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn revoked_cluster_is_disconnected_permanently() -> Result<()> {
    let mut hub = Hub::start()?;
    let mut spoke = Spoke::join(&hub, "a").await?;
    let mut other = Spoke::join(&hub, "b").await?;
    let (mut stream, mut other_stream) = (spoke.connect(&hub).await?, other.connect(&hub).await?);
    spoke.sync_until(&mut stream, |spoke| !spoke.entries.is_empty()).await?;
    other.sync_until(&mut other_stream, |spoke| !spoke.entries.is_empty()).await?;

    hub.execute(revoke("a")).await?;
    assert_eq!(stream.refusal().await?, Refusal::Revoked);
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::Revoked);
    let refused = hub.renew(&spoke.certificate, &spoke.key).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let generation = other.hello.fence.generation;
    hub.commit("web/web.yaml", &tests_wire::hub::config_map("web", "two"))?;
    other.sync_until(&mut other_stream, |spoke| spoke.hello.fence.generation > generation).await?;

    hub.restart()?;
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::Revoked);
    assert!(hub.cluster("a").await?.revoked);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn in_stream_renewal_requires_the_enrolled_key() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, mut stream) = Spoke::attached(&hub, "a").await?;
    stream.send(&ToHub::Renew(csr(&spoke.key)?)).await;
    let fresh = loop {
        match stream.next().await? {
            Some(ToSpoke::Certificate(pem)) => break String::from_utf8(pem)?,
            Some(_) => {}
            None => panic!("the stream ended"),
        }
    };
    assert_ne!(fresh, spoke.certificate);
    spoke.certificate = fresh;
    let mut second = spoke.connect(&hub).await?;
    assert_eq!(stream.refusal().await?, Refusal::Displaced);
    let before = spoke.hello.session_token.clone();
    spoke.sync_until(&mut second, |spoke| spoke.hello.session_token != before).await?;

    second.send(&ToHub::Renew(csr(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)?)).await;
    assert_eq!(second.wait_error().await?.code(), Code::InvalidArgument);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn spoke_process_renews_old_certificate_and_reconnects() -> Result<()> {
    let mut hub = Hub::start()?;
    hub.fleet.join("a", Backend::Memory)?;
    hub.fleet.wait_settled(&hub.head()?)?;
    hub.fleet.kill_spoke("a");
    // Backdate the certificate: past two thirds of its lifetime, but not expired.
    let folder = hub.fleet.spoke_dir("a");
    let key = KeyPair::from_pem(&std::fs::read_to_string(folder.join("key.pem"))?)?;
    let file = folder.join("enrolment.json");
    let mut enrolment: Json = serde_json::from_slice(&std::fs::read(&file)?)?;
    let old = hub.sign(&key, &Name::Cluster("a".into()), ago(limits::CERTIFICATE_SECS * 9 / 10))?;
    enrolment["certificates"] = old.clone().into();
    std::fs::write(&file, serde_json::to_vec(&enrolment)?)?;

    hub.fleet.start_spoke("a")?;
    poll_until("the spoke uses a new certificate", async || {
        let enrolment: Json = serde_json::from_slice(&std::fs::read(&file)?)?;
        Ok(enrolment["certificates"] != old.as_str() && enrolment["next"].is_null())
    })
    .await?;
    hub.fleet.wait_settled(&hub.head()?)?;
    assert_eq!(hub.cluster("a").await?.sent_delta_bytes, 0);
    Ok(())
}
