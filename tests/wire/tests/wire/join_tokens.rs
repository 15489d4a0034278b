//! Tests join tokens: allowed names, use limits, expiry and hub authentication.

use anyhow::{Result, ensure};
use proto_wire::enroll::JoinResponse;
use rcgen::KeyPair;
use tests_tools::fleet::program;
use tests_tools::process::Process;
use tests_wire::hub::Hub;
use tests_wire::poll_until;
use tests_wire::spoke::Spoke;
use tonic::{Code, Status};

fn code(response: Result<JoinResponse, Status>) -> Option<Code> {
    response.err().map(|status| status.code())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn wrong_secret_and_unknown_token_get_the_same_error() -> Result<()> {
    let hub = Hub::start()?;
    let token = hub.token("a", 1, 0).await?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut wrong = token.clone();
    wrong.secret = "guessed".into();
    let mut unknown = token.clone();
    unknown.id = "0123456789abcdef".into();
    let refusals = [hub.join(&wrong, "a", &key).await.unwrap_err(), hub.join(&unknown, "a", &key).await.unwrap_err()];
    assert_eq!(refusals[0].code(), Code::PermissionDenied);
    assert_eq!(refusals[0].message(), refusals[1].message());
    ensure!(!refusals[0].message().contains("guessed"));
    // The failed attempts did not consume a use.
    hub.join(&token, "a", &key).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn token_admits_only_matching_names() -> Result<()> {
    let hub = Hub::start()?;
    let token = hub.token("store-*", 9, 0).await?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    assert_eq!(code(hub.join(&token, "office-1", &key).await), Some(Code::FailedPrecondition));
    assert_eq!(code(hub.join(&token, "store-1", &key).await), None);
    let other = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let taken = hub.join(&token, "store-1", &other).await;
    assert_eq!(code(taken), Some(Code::FailedPrecondition), "the name is enrolled with another key");
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn repeated_join_does_not_consume_a_token_use() -> Result<()> {
    let hub = Hub::start()?;
    let token = hub.token("*", 1, 0).await?;
    let (key, other) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
    );
    let first = hub.join(&token, "a", &key).await?;
    assert_eq!(code(hub.join(&token, "b", &other).await), Some(Code::FailedPrecondition));
    let again = hub.join(&token, "a", &key).await?;
    assert_eq!(first.incarnation, again.incarnation);
    assert_eq!(code(hub.join(&token, "b", &key).await), Some(Code::FailedPrecondition), "another name is another use");
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn rejects_expired_token() -> Result<()> {
    let hub = Hub::start()?;
    let token = hub.token("*", 1_000, 1).await?;
    let mut number = 0;
    poll_until("the token has expired", async || {
        number += 1;
        let response =
            hub.join(&token, &format!("late-{number}"), &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?).await;
        match code(response) {
            None => Ok(false),
            Some(Code::FailedPrecondition | Code::PermissionDenied) => Ok(true),
            Some(other) => anyhow::bail!("refused with {other:?}"),
        }
    })
    .await
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn spoke_does_not_send_its_token_to_the_wrong_hub() -> Result<()> {
    let (hub, other) = (Hub::start()?, Hub::start()?);
    let mut token = hub.token("a", 1, 0).await?;
    // Point the token at a different hub, which has its own CA.
    let address = token.addresses.clone();
    token.addresses = vec![other.address()?.to_owned()];
    let folder = hub.fleet.dir().join("deceived");
    let log = hub.fleet.dir().join("deceived.log");
    let start = |token: String| {
        let mut command = std::process::Command::new(program("drover-spoke").unwrap());
        command.args(["--memory", "--cluster", "a", "--dir"]).arg(&folder).env("DROVER_TOKEN", token);
        Process::start("drover-spoke", command, &log)
    };
    let spoke = start(token.encode())?;
    poll_until("the spoke refuses the wrong hub", async || {
        Ok(std::fs::read_to_string(&log)?.contains("cannot connect to the hub"))
    })
    .await?;
    let text = std::fs::read_to_string(&log)?;
    ensure!(!text.contains(&token.secret), "a secret in the log");
    ensure!(!folder.join("enrolment.json").exists());
    drop(spoke);
    // The token still works at the right address, because its secret was never sent.
    token.addresses = address;
    let _spoke = start(token.encode())?;
    poll_until("the spoke joins", async || Ok(folder.join("enrolment.json").exists())).await?;
    hub.status_until(|status| status.clusters.iter().any(|item| item.name == "a" && item.connected)).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn retried_join_creates_one_cluster() -> Result<()> {
    let hub = Hub::start()?;
    let token = hub.token("a", 1, 0).await?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    for _ in 0..3 {
        hub.join(&token, "a", &key).await?;
    }
    let known = hub.cluster("a").await?;
    assert_eq!(known.incarnation, 1);
    let mut later = Spoke::join(&hub, "b").await?;
    let mut stream = later.connect(&hub).await?;
    later.sync_until(&mut stream, |spoke| !spoke.entries.is_empty()).await
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn revoked_token_admits_no_further_cluster() -> Result<()> {
    let mut hub = Hub::start()?;
    let (leaked, other) = (hub.token("store-*", 9, 0).await?, hub.token("store-*", 1, 0).await?);
    hub.join(&leaked, "store-1", &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?).await?;
    let result = hub.fleet.drover(&["cluster", "revoke-token", &leaked.encode()])?;
    ensure!(result.contains("joined with it and stay: store-1"), "{result}");
    hub.restart()?;
    let refusal =
        hub.join(&leaked, "store-2", &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?).await.unwrap_err();
    ensure!(refusal.message().contains("was revoked; create a new one with `drover cluster join-token`"), "{refusal}");
    hub.join(&other, "store-2", &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?).await?;
    ensure!(hub.fleet.drover(&["get", "tokens"])?.contains("revoked"));
    ensure!(hub.fleet.drover(&["get", "audit"])?.contains(&format!("revoked join token {}", leaked.id)));
    let unknown = format!("{:#}", hub.fleet.drover(&["cluster", "revoke-token", "0123"]).unwrap_err());
    ensure!(unknown.contains("drover get tokens"), "{unknown}");
    Ok(())
}
