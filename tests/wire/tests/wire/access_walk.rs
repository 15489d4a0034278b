//! Calls every RPC, `Get` resource and `Execute` command as every kind of caller. One that is not listed here fails.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use proto_wire::access::{GetCallerRequest, GetCallerResponse};
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{self as wire, ExecuteRequest};
use tests_wire::access::{Caller, binding, create_operator};
use tests_wire::hub::{Hub, config_map};
use tests_wire::poll_until;
use tests_wire::spoke::Spoke;
use tonic::Code;

use Needs::{Admin, AnyCredential, Cluster, FleetAdmin, FleetViewer, Nothing, Operator, Replica, Secret, Viewer};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Needs {
    Nothing,
    /// A join token, certificate or sign-in code in the request, whoever sends it.
    Secret,
    AnyCredential,
    Viewer,
    FleetViewer,
    FleetOperator,
    Operator,
    Admin,
    FleetAdmin,
    Cluster,
    Replica,
    /// Not served on the port of spokes and operators.
    OtherPort,
}

const RPCS: &[(&str, &str, Needs)] = &[
    ("drover.access.v1.AccessService", "GetCaller CreateSignInCode", AnyCredential),
    ("drover.access.v1.AccessService", "CreateSession ExchangeIdToken", Secret),
    ("drover.access.v1.AccessService", "CreateOperator CreateApiToken ListCredentials RevokeCredentials", FleetAdmin),
    ("drover.access.v1.AccessService", "MoveToCurrentCa", AnyCredential),
    ("drover.access.v1.AccessService", "GetCaRotation", FleetViewer),
    ("drover.access.v1.AccessService", "RotateCa", FleetAdmin),
    ("drover.control.v1.Control", "PreviewSuspension RefreshSource", Operator),
    // `Execute` without a command is invalid for every role; each command is listed below.
    ("drover.control.v1.Control", "Execute", AnyCredential),
    ("drover.control.v1.Control", "Backup ConfirmBackup", FleetAdmin),
    ("drover.status.v1.StatusService", "GetSummary ListClusters ListBundles ListBundleDeployments", Viewer),
    ("drover.status.v1.StatusService", "ListAgeRecipients ListFreezes", Viewer),
    ("drover.status.v1.StatusService", "ListRollouts GetCommitStatus ListEvents ListLabels ListAssignments", Viewer),
    ("drover.status.v1.StatusService", "ListImagePolicies ListObjects ListObjectTree GetObject Watch", Viewer),
    ("drover.status.v1.StatusService", "GetClusterMap GetRolloutChanges GetCommits", Viewer),
    ("drover.status.v1.StatusService", "ListVersions CompareVersions ListStages", Viewer),
    ("drover.status.v1.StatusService", "GetRollout ListRolloutDetails ListSources ListBundleDetails", Viewer),
    ("drover.status.v1.StatusService", "GetCluster GetFleetStatus GetLiveDiff ListReplicas", Viewer),
    ("drover.status.v1.StatusService", "ListJoinTokens GetAuditLog CompareCluster", FleetViewer),
    ("drover.sync.v1.Sync", "Connect", Cluster),
    ("drover.sync.v1.LogUploadService", "UploadLog", Cluster),
    ("drover.status.v1.StatusService", "StreamLogs ListPlanClusters DryRunObject", Operator),
    ("drover.peer.v1.PeerV2", "RelayLogs", Replica),
    ("drover.enroll.v1.Enroll", "Join Renew", Secret),
    ("drover.enroll.v1.ProvisionService", "RequestJoinToken", Cluster),
    ("drover.peer.v1.Admission", "Join", Secret),
    ("drover.peer.v1.Bootstrap", "Invite", Needs::OtherPort),
    (
        "drover.peer.v1.PeerV2",
        "Log Lacks Put Fetch Ready Index Command Report Change Remember History Refresh",
        Replica,
    ),
    ("drover.peer.v1.PeerV2", "Hook Query Images", Replica),
    ("grpc.health.v1.Health", "Check Watch", Nothing),
    ("grpc.reflection.v1.ServerReflection", "ServerReflectionInfo", AnyCredential),
];

/// Every command, aimed at a cluster and at the bundle and source with the same name.
fn commands(target: &str) -> Vec<(&'static str, Command, Needs)> {
    let (cluster, bundle) = (|| target.to_owned(), || format!("main/{target}"));
    let mut all = vec![
        ("create_join_token", Command::CreateJoinToken(wire::CreateJoinToken::default()), FleetAdmin),
        ("revoke_join_token", Command::RevokeJoinToken(wire::RevokeJoinToken::default()), FleetAdmin),
        ("add_replica", Command::AddReplica(wire::AddReplica::default()), FleetAdmin),
        ("remove_replica", Command::RemoveReplica(wire::RemoveReplica { replica: 1 }), FleetAdmin),
        ("start_freeze", Command::StartFreeze(wire::StartFreeze::default()), Needs::FleetOperator),
        ("end_freeze", Command::EndFreeze(wire::EndFreeze::default()), Needs::FleetOperator),
        (
            "expedite_through_freeze",
            Command::ExpediteThroughFreeze(wire::ExpediteThroughFreeze { bundle: bundle(), commit: String::new() }),
            FleetAdmin,
        ),
        ("resume_hub", Command::ResumeHub(wire::ResumeHub {}), FleetAdmin),
        (
            "approve_rewind",
            Command::ApproveRewind(wire::ApproveRewind { source: "main".into(), head: "0".into() }),
            FleetAdmin,
        ),
        ("replace_cluster", Command::ReplaceCluster(wire::ReplaceCluster { cluster: cluster() }), Admin),
        ("revoke_cluster", Command::RevokeCluster(wire::RevokeCluster { cluster: cluster() }), Admin),
        (
            "remove_cluster",
            Command::RemoveCluster(wire::RemoveCluster { cluster: cluster(), delete_objects: true, now: true }),
            Admin,
        ),
        (
            "approve_deletions",
            Command::ApproveDeletions(wire::ApproveDeletions { bundle: bundle(), ..Default::default() }),
            Operator,
        ),
    ];
    for bundle in [String::new(), bundle()] {
        let target = Some(wire::SuspensionTarget { selector: format!("site={target}"), bundle: bundle.clone() });
        let suspend = wire::SuspendClusters { target: target.clone(), span_secs: 60, ..Default::default() };
        all.push(("suspend_clusters", Command::SuspendClusters(suspend), Operator));
        let resume = wire::ResumeClusters { target, ..Default::default() };
        all.push(("resume_clusters", Command::ResumeClusters(resume), Operator));
        let suspend = wire::Suspend { cluster: cluster(), bundle: bundle.clone(), span_secs: 60 };
        all.push(("suspend", Command::Suspend(suspend), Operator));
        all.push(("resume", Command::Resume(wire::Resume { cluster: cluster(), bundle }), Operator));
    }
    for hotfix in [false, true] {
        let promote = wire::PromoteCommit { bundle: bundle(), commit: "0".repeat(7), hotfix, ..Default::default() };
        all.push(("promote_commit", Command::PromoteCommit(promote), Operator));
    }
    for order in (0..).map_while(|number| Order::try_from(number).ok()) {
        let steer = wire::SteerRollout { bundle: bundle(), order: order.into(), ..Default::default() };
        all.push(("steer_rollout", Command::SteerRollout(steer), Operator));
    }
    all
}

/// The code with which a caller is refused; `None` if it gets past authorization.
fn refusal(caller: &str, needs: Needs) -> Option<Code> {
    let allowed: &[&str] = match needs {
        Nothing | Secret => return None,
        AnyCredential => &["none", "viewer", "token", "operator", "scoped", "admin"],
        Viewer => &["viewer", "token", "operator", "scoped", "admin"],
        FleetViewer => &["viewer", "token", "operator", "admin"],
        Operator => &["operator", "scoped", "admin"],
        Needs::FleetOperator => &["operator", "admin"],
        Admin => &["scoped", "admin"],
        FleetAdmin => &["admin"],
        Cluster if caller == "invalid-token" => return Some(Code::PermissionDenied),
        Cluster if caller == "token" => return Some(Code::Unauthenticated),
        Cluster => &["cluster"],
        Replica => return Some(Code::Unauthenticated),
        Needs::OtherPort => return Some(Code::Unimplemented),
    };
    let is_unknown = matches!(caller, "anonymous" | "invalid-token");
    (!allowed.contains(&caller)).then_some(if is_unknown { Code::Unauthenticated } else { Code::PermissionDenied })
}

fn declarations() -> String {
    let one = |name: &str| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}, labels: {{site: {name}}}}}\n---\n\
             apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\n\
             spec: {{path: {name}, namespace: shop, targets: [{{selector: {{matchLabels: {{site: {name}}}}}}}]}}\n"
        )
    };
    let scope = "clusters: {selector: {matchLabels: {site: own}}}";
    one("own") + &one("other") + &binding("own", "admin", "Operator scoped", scope)
}

async fn callers(hub: &Hub) -> Result<Vec<(&'static str, Caller)>> {
    let address = hub.address()?;
    let anonymous = Caller::anonymous(&hub.context, address)?;
    let mut callers = Vec::new();
    for (name, role) in [("none", "none"), ("viewer", "viewer"), ("operator", "operator"), ("scoped", "none")] {
        callers.push((name, Caller::operator(&create_operator(&hub.fleet, name, role)?, address)?));
    }
    let scoped = &callers.last().context("no callers")?.1;
    poll_until("the binding is stored", async || {
        let found: GetCallerResponse =
            scoped.call("drover.access.v1.AccessService/GetCaller", GetCallerRequest::default()).await?;
        Ok(found.caller.is_some_and(|caller| !caller.grants.is_empty()))
    })
    .await?;
    let (admin, spoke) = (Caller::operator(&hub.context, address)?, Spoke::join(hub, "edge").await?);
    callers.extend([
        ("token", anonymous.with_token(&hub.fleet.drover(&["token", "create", "ci"])?)),
        // The admin's certificate must not stand in for the token.
        ("invalid-token", admin.with_token("drover_api_00-1.AAAA")),
        ("cluster", Caller { channel: hub.channel(Some(&spoke.credentials()))?, token: None }),
        ("anonymous", anonymous),
        ("admin", admin),
    ]);
    Ok(callers)
}

/// Returns the status code.
async fn check((name, caller): &(&str, Caller), rpc: &str, request: Vec<u8>, needs: Needs) -> Result<Code> {
    let result = caller.first(rpc, request.clone()).await;
    let code = result.as_ref().map_or_else(tonic::Status::code, |_| Code::Ok);
    let is_refused = matches!(code, Code::Unauthenticated | Code::PermissionDenied);
    let is_expected = match refusal(name, needs) {
        Some(expected) => code == expected,
        None if needs == Secret => is_refused,
        None => !is_refused && !matches!(code, Code::Unimplemented | Code::Internal | Code::Unknown),
    };
    ensure!(
        is_expected,
        "{name} calls {rpc} with {:?}, which needs {needs:?}: {result:?}",
        String::from_utf8_lossy(&request)
    );
    Ok(code)
}

/// The numbers and names of the fields in a `Control` message's oneof.
fn choices(descriptors: &FileDescriptorSet, message: &str) -> Vec<(i32, String)> {
    let files = descriptors.file.iter().filter(|file| file.package() == "drover.control.v1");
    let fields =
        files.flat_map(|file| &file.message_type).filter(|one| one.name() == message).flat_map(|one| &one.field);
    fields.filter(|field| field.oneof_index.is_some()).map(|field| (field.number(), field.name().to_owned())).collect()
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn every_call_is_allowed_only_for_its_roles() -> Result<()> {
    let map = config_map("web", "one");
    let hub = Hub::start_with(&[("drover.yaml", &declarations()), ("own/web.yaml", &map), ("other/web.yaml", &map)])?;
    let callers = callers(&hub).await?;
    let builtin = [tonic_health::pb::FILE_DESCRIPTOR_SET, tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET];
    let descriptors = FileDescriptorSet::decode(&*[proto_wire::DESCRIPTORS, &builtin.concat()].concat())?;

    let listed = RPCS.iter().flat_map(|(service, methods, needs)| {
        methods.split(' ').map(move |method| (format!("{service}/{method}"), *needs))
    });
    let served = descriptors.file.iter().flat_map(|file| {
        let methods =
            file.service.iter().flat_map(|service| service.method.iter().map(move |method| (service, method)));
        methods.map(|(service, method)| format!("{}.{}/{}", file.package(), service.name(), method.name()))
    });
    assert_eq!(served.collect::<BTreeSet<_>>(), listed.clone().map(|(rpc, _)| rpc).collect(), "list every RPC in RPCS");
    for (rpc, needs) in listed {
        for caller in &callers {
            check(caller, &rpc, Vec::new(), needs).await?;
        }
    }

    let served: BTreeSet<String> = choices(&descriptors, "ExecuteRequest").into_iter().map(|(_, name)| name).collect();
    assert_eq!(served, commands("own").iter().map(|(name, ..)| (*name).to_owned()).collect(), "list every command");
    for target in ["own", "other"] {
        for (index, (name, command, needs)) in commands(target).into_iter().enumerate() {
            for caller in &callers {
                let request_id = format!("{target}-{index}");
                let request = ExecuteRequest { request_id, command: Some(command.clone()), ..Default::default() };
                let code = check(caller, "drover.control.v1.Control/Execute", request.encode_to_vec(), needs).await?;
                let is_hidden =
                    caller.0 == "scoped" && target == "other" && !matches!(needs, FleetAdmin | Needs::FleetOperator);
                ensure!((code == Code::NotFound) == is_hidden, "{} sends {name} for {target}: {code:?}", caller.0);
            }
        }
    }
    Ok(())
}
