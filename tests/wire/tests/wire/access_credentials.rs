//! Tests the life of certificates, API tokens and sessions: creation, expiry and revocation.

use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use hub_core::access::{Bearer, Claims, Principal, Subject, SubjectKind};
use hub_core::limits;
use hub_server::identity::{self, Context, Role};
use hub_server::storage::data_dir::DataDir;
use prost::Message as _;
use proto_model::Digest;
use proto_wire::access as wire;
use proto_wire::control::BackupRequest;
use proto_wire::status::GetFleetStatusRequest;
use serde_json::Value as Json;
use tests_tools::fleet::Fleet;
use tests_wire::access::{Caller, Cli, binding, create_operator, final_error, read_context};
use tests_wire::hub::{DECLARATIONS, Hub, ago, config_map, csr};
use tests_wire::poll_until;
use tests_wire::replicas::Replicas;
use tonic::{Code, Status};

const DAY_SECS: u64 = 24 * 3600;
const WATCH: &str = "drover.status.v1.StatusService/Watch";
const STATUS: &str = "drover.status.v1.StatusService/GetFleetStatus";

async fn access<R: prost::Message + Default>(
    caller: &Caller,
    method: &str,
    request: impl prost::Message,
) -> Result<R, Status> {
    caller.call(&format!("drover.access.v1.AccessService/{method}"), request).await
}

async fn describe(caller: &Caller) -> Result<wire::Caller, Status> {
    let response: wire::GetCallerResponse = access(caller, "GetCaller", wire::GetCallerRequest::default()).await?;
    Ok(response.caller.unwrap_or_default())
}

async fn sign_in_code(caller: &Caller, ttl_seconds: u32) -> Result<String, Status> {
    let request = wire::CreateSignInCodeRequest { ttl_seconds };
    Ok(access::<wire::CreateSignInCodeResponse>(caller, "CreateSignInCode", request).await?.code)
}

async fn session(anonymous: &Caller, code: &str) -> Result<wire::CreateSessionResponse, Status> {
    access(anonymous, "CreateSession", wire::CreateSessionRequest { code: code.into() }).await
}

fn is_rejected<T>(result: &Result<T, Status>, cause: &str) -> bool {
    result.as_ref().is_err_and(|status| status.code() == Code::Unauthenticated && status.message().contains(cause))
}

/// Issues `FILE.json` as `drover-hub operator` of any release does, which leaves no record.
fn issue_offline(fleet: &Fleet, name: &str, file: &str, at: SystemTime) -> Result<Context> {
    let path = fleet.dir().join(format!("{file}.json"));
    identity::operator(&DataDir::new(fleet.hub_dir()), name, Role::Admin, &path, at)?;
    read_context(&path)
}

/// Content that does not compress, so that a backup cannot fit into the connection's buffers.
fn ballast() -> String {
    let noise = |part: u32| {
        (0..10_000).map(|index| Digest::of(format!("{part} {index}").as_bytes()).to_string()).collect::<String>()
    };
    (0..4).map(|part| config_map(&format!("noise-{part}"), &noise(part))).collect::<Vec<_>>().join("---\n")
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn revocation_ends_everything_of_a_name_on_all_replicas_and_survives_restarts() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &ballast())])?;
    hub.fleet.wait("the bundle is published", |status| status["clusters"][0]["bundles"][0]["bundle"] == "main/web")?;
    let (recorded, bob) = (create_operator(&hub.fleet, "ann", "admin")?, create_operator(&hub.fleet, "bob", "viewer")?);
    let old = issue_offline(&hub.fleet, "ann", "old", ago(100 * DAY_SECS))?;
    let recent = issue_offline(&hub.fleet, "ann", "recent", SystemTime::now())?;
    let addresses = read_context(&hub.fleet.context())?.addresses;
    let first = Caller::operator(&old, &addresses[0])?;
    let (code, anonymous) = (sign_in_code(&first, 3600).await?, Caller::anonymous(&old, &addresses[1])?);
    let token = session(&anonymous, &code).await?.token;
    let anns = |address: &str| -> Result<Vec<Caller>> {
        let certificates = [&recorded, &old, &recent].map(|context| Caller::operator(context, address));
        certificates.into_iter().chain([Ok(Caller::anonymous(&old, address)?.with_token(&token))]).collect()
    };
    let follow = GetFleetStatusRequest { follow: true, ..Default::default() }.encode_to_vec();
    let mut streams = Vec::new();
    for address in &addresses {
        for caller in anns(address)? {
            streams.push(caller.open(WATCH, Vec::new()).await?);
            streams.push(caller.open(STATUS, follow.clone()).await?);
        }
    }
    let mut unaffected = Caller::operator(&bob, &addresses[2])?.open(STATUS, follow).await?;
    let leader = std::fs::read_to_string(hub.dir(hub.leader()?).join("port"))?;
    let backup = BackupRequest { request_id: "backup".into(), ..BackupRequest::default() }.encode_to_vec();
    let downloader = Caller::operator(&old, &format!("127.0.0.1:{leader}"))?;
    let mut download = downloader.open("drover.control.v1.Control/Backup", backup).await?;
    ensure!(download.message().await?.is_some());

    Cli::new(&hub.fleet, "ann").expect("operator revoke ann", 1, "may be the last admin")?;
    Cli::new(&hub.fleet, "context").expect("operator revoke anne", 0, "knows no operator with this name")?;
    Cli::new(&hub.fleet, "context").expect("operator revoke ann --reason left", 0, "(1 recorded)")?;
    let reissued = issue_offline(&hub.fleet, "ann", "reissued", SystemTime::now())?;
    for stream in streams.into_iter().chain([download]) {
        let error = final_error(stream).await;
        ensure!(error.as_ref().is_ok_and(|status| status.message().contains("operator ann was revoked")), "{error:?}");
    }
    ensure!(is_rejected(&session(&anonymous, &code).await, "was revoked"));
    Cli::new(&hub.fleet, "context").expect("operator create ann --file new.json", 0, "Created operator ann")?;
    Cli::new(&hub.fleet, "new").expect("whoami", 0, "viewer")?;
    Cli::new(&hub.fleet, "old").expect("hub backup --unencrypted stolen.tar.zst", 4, "was revoked on")?;
    let head = hub.fleet.repo.commit("a change")?;
    while !unaffected
        .message()
        .await?
        .context("the watch ended")?
        .windows(head.len())
        .any(|part| part == head.as_bytes())
    {}

    (1..=3).for_each(|number| hub.kill(number));
    (1..=3).try_for_each(|number| hub.start_replica(number))?;
    hub.wait_converged()?;
    for address in &addresses {
        for caller in anns(address)? {
            ensure!(is_rejected(&describe(&caller).await, "was revoked"), "{address}");
        }
        ensure!(describe(&Caller::operator(&reissued, address)?).await?.fleet_role() == wire::Role::Admin);
    }
    let admin = Cli::new(&hub.fleet, "context");
    let list: Json = serde_json::from_str(&admin.expect("operator list -o json", 0, "")?.0)?;
    let states = list["credentials"].as_array().context("no list")?.iter().map(|one| one["revoked"].is_null());
    ensure!(states.eq([false, true, true]) && list["revocations"][0]["name"] == "ann", "{list}");
    admin.expect("operator list", 0, "REVOKED NAME")?;
    admin.expect("get audit", 0, "with role admin, valid for 365d")?;
    admin.expect("get audit", 0, "revoked operator ann").map(drop)
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn api_tokens_work_without_a_certificate_until_they_are_revoked_or_expire() -> Result<()> {
    let hub = Hub::start()?;
    create_operator(&hub.fleet, "ann", "viewer")?;
    let admin = Cli::new(&hub.fleet, "context");
    let first = admin.expect("token create ci --role operator --file ci.json", 0, "shown only once")?.0;
    let saved = std::fs::read_to_string(hub.fleet.dir().join("ci.json"))?;
    ensure!(!saved.contains("PRIVATE KEY") && !saved.contains(first.trim()));
    Cli::new(&hub.fleet, "ci").expect("status", 4, "a bearer token is required")?;
    let ci = Cli { token: &first, ..Cli::new(&hub.fleet, "ci") };
    ensure!(ci.expect("suspend a --for 1m --reason deploy", 0, "suspended")?.1.is_empty());
    admin.expect("get audit", 0, "token:ci")?;
    // The token counts, not the admin's certificate.
    Cli { token: &first, ..Cli::new(&hub.fleet, "context") }.expect("token list", 4, "requires admin")?;

    let second: Json = serde_json::from_str(&admin.expect("token create ci -o json", 0, "")?.0)?;
    let (token, id) =
        (second["token"].as_str().context("no token")?, second["credential"]["id"].as_str().context("no id")?);
    let mut context: Json = serde_json::from_str(&saved)?;
    context["token"] = token.into();
    std::fs::write(hub.fleet.dir().join("second.json"), context.to_string())?;
    Cli::new(&hub.fleet, "second").expect("whoami", 0, "ci (token)")?;
    admin.expect(&format!("token revoke ci --id {id}"), 0, "revoked API token ci")?;
    Cli::new(&hub.fleet, "second").expect("status", 4, "API token ci was revoked on")?;
    ci.expect("get clusters", 0, "CLUSTER")?;
    admin.expect("token revoke ci", 0, "revoked")?;
    ci.expect("get clusters", 4, "was revoked")?;
    ensure!(!admin.expect("token list", 0, "revoked")?.0.contains("ann") && !hub.fleet.hub_log().contains(token));

    let brief = admin.expect("token create brief --ttl 1s", 0, "")?.0;
    let caller = Caller::anonymous(&hub.context, hub.address()?)?.with_token(&brief);
    let error = match caller.open(WATCH, Vec::new()).await {
        Ok(stream) => final_error(stream).await?,
        Err(status) => status,
    };
    ensure!(error.message().contains("expired on") && error.message().contains("drover token create"), "{error}");

    admin.expect("token revoke nobody", 5, "there is no API token nobody")?;
    admin.expect("token create long --ttl 366d", 1, "limit of 365d")?;
    admin.expect("operator create user:ann", 1, "invalid name")?;
    admin.expect("operator create drover-hub", 1, "is reserved")?;
    admin.expect("operator create ann", 1, "ann.json already exists")?;
    admin.expect("operator create eve --file absent/eve.json", 1, "cannot write")?;
    ensure!(!admin.expect("operator list", 0, "ann")?.0.contains("eve"));

    issue_offline(&hub.fleet, "eve", "expiring", ago(limits::OPERATOR_CERTIFICATE_SECS - 10 * DAY_SECS))?;
    let (_, warnings) = Cli::new(&hub.fleet, "expiring").expect("status", 0, "client certificate expires on")?;
    ensure!(warnings.matches("expires on").count() == 1);
    issue_offline(&hub.fleet, "eve", "expired", ago(limits::OPERATOR_CERTIFICATE_SECS + DAY_SECS))?;
    Cli::new(&hub.fleet, "expired").expect("status", 4, "client certificate expired on 20").map(drop)
}

/// The session of a single-sign-on user, as the web listener issues it.
fn user_session(hub: &Hub, name: &str, groups: &[&str], lifetime_millis: u64) -> Result<String> {
    let issued_unix_millis = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
    let expires_unix_millis = issued_unix_millis + lifetime_millis;
    let (subject, groups) = (Subject::new(SubjectKind::User, name), groups.iter().map(|&one| one.into()).collect());
    let principal = Principal {
        subject,
        groups,
        matched: Vec::new(),
        role: None,
        credential: None,
        issued_unix_millis,
        expires_unix_millis,
    };
    Ok(Bearer::Session(Claims { principal, issued_unix_millis, expires_unix_millis }).encode(&hub.identity.mac))
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn sessions_have_only_their_own_roles_and_cannot_be_prolonged() -> Result<()> {
    let mut hub = Hub::start()?;
    hub.commit(
        "roles.drover.yaml",
        &(binding("sre", "operator", "Group sre", "") + &binding("ann", "admin", "Operator ann", "")),
    )?;
    let anonymous = Caller::anonymous(&hub.context, hub.address()?)?;
    let ann = anonymous.with_token(&user_session(&hub, "ann", &["sre"], 3_600_000)?);
    poll_until("the group's binding", async || Ok(describe(&ann).await?.fleet_role() == wire::Role::Operator)).await?;
    let described = describe(&ann).await?;
    ensure!(described.actor == "user:ann" && described.grants.len() == 1, "{described:?}");
    let namesake = anonymous.with_token(&user_session(&hub, "admin", &[], 3_600_000)?);
    ensure!(describe(&namesake).await?.grants.is_empty());

    let code = sign_in_code(&ann, 12 * 3600).await?;
    ensure!(is_rejected(&describe(&anonymous.with_token(&code)).await, "invalid bearer token"));
    ensure!(is_rejected(&session(&anonymous, ann.token.as_deref().context("no token")?).await, "invalid sign-in code"));
    let derived = session(&anonymous, &code).await?;
    ensure!(derived.expire_time == described.expire_time);
    ensure!(sign_in_code(&ann, 12 * 3600 + 1).await.is_err_and(|status| status.code() == Code::InvalidArgument));
    let brief = sign_in_code(&ann, 1).await?;
    poll_until("the code expires", async || Ok(is_rejected(&session(&anonymous, &brief).await, "expired on"))).await?;
    let admin = Caller::operator(&hub.context, hub.address()?)?;
    let own = session(&anonymous, &sign_in_code(&admin, 0).await?).await?;
    let again = session(&anonymous, &sign_in_code(&anonymous.with_token(&own.token), 0).await?).await?;
    ensure!(again.expire_time == own.expire_time);

    // A repeated request returns the same credential, and its id cannot be used for another one.
    let create = |name: &str, role: wire::Role| {
        let signing_request = String::from_utf8(csr(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)?)?;
        let (request_id, name) = ("once".into(), name.into());
        anyhow::Ok(wire::CreateOperatorRequest {
            request_id,
            name,
            role: role.into(),
            signing_request,
            ..Default::default()
        })
    };
    let request = create("eve", wire::Role::Viewer)?;
    let first: wire::CreateOperatorResponse = access(&admin, "CreateOperator", request.clone()).await?;
    let raised = wire::CreateOperatorRequest { role: wire::Role::Admin.into(), ..request };
    ensure!(
        access::<wire::CreateOperatorResponse>(&admin, "CreateOperator", raised).await?.credential == first.credential
    );
    let other =
        access::<wire::CreateOperatorResponse>(&admin, "CreateOperator", create("eve", wire::Role::Admin)?).await;
    ensure!(other.is_err_and(|status| status.code() == Code::AlreadyExists));

    Cli::new(&hub.fleet, "context").expect("operator revoke --user ann", 0, "ended the sessions of user ann")?;
    hub.restart()?;
    let anonymous = Caller::anonymous(&hub.context, hub.address()?)?;
    Cli::new(&hub.fleet, "context").expect("operator list", 0, "user")?;
    ensure!(is_rejected(&describe(&anonymous.with_token(&derived.token)).await, "user ann was revoked"));
    ensure!(describe(&anonymous.with_token(&own.token)).await?.authentication() == wire::Authentication::Session);
    let signed_in_again = anonymous.with_token(&user_session(&hub, "ann", &["sre"], 3_600_000)?);
    ensure!(describe(&signed_in_again).await?.fleet_role() == wire::Role::Operator);
    Ok(())
}
