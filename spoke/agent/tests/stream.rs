//! Tests a spoke against a fake hub over real TLS: joining, streaming, certificate renewal and reconnecting.
#![allow(
    unreachable_pub,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::hub;

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::assign::{Entry, RULES, root};
use proto_model::delta::{BodyPart, Delta, Refusal, ToHub, ToSpoke, VariantPart};
use proto_model::{Assignment, Digest, Fence, Health, Object, Permit, Settings, Sync, Variables, Variant};
use proto_wire::compress::compress;
use serde_json::json;
use spoke_core::port::Cluster;
use spoke_memory::Memory;
use tokio::task::JoinSet;

use hub::{Hub, Session, Spoke, request};

fn cluster() -> Arc<dyn Cluster> {
    Arc::new(Memory::volatile("edge-1"))
}

fn config_map(name: &str) -> Object {
    Object::new(&json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": "default"},
    }))
    .unwrap()
}

/// Assigns one bundle with one ConfigMap to an empty spoke. Returns the new root digest.
async fn assign(session: &Session) -> Digest {
    assign_all(session, &[config_map("settings")]).await
}

/// Assigns one bundle with these objects to an empty spoke. Returns the new root digest.
async fn assign_all(session: &Session, objects: &[Object]) -> Digest {
    let (after, messages) = assignment(session.hello.root, objects);
    session.send_all(&messages).await;
    after
}

/// The new root digest, and the messages that lead to it from `base`.
fn assignment(base: Digest, objects: &[Object]) -> (Digest, Vec<ToSpoke>) {
    let digests = objects.iter().map(|object| object.digest).collect();
    let variant = Variant { settings: Settings::default(), objects: digests };
    let entry = Entry::Run(Assignment {
        variant: variant.digest(),
        variables: Variables::default(),
        permit: Permit::default(),
        rules: RULES,
    });
    let after = root(&BTreeMap::from([("main/web".to_owned(), entry.digest())]));
    let delta = ToSpoke::Delta(Delta {
        fence: Fence { hub_id: "0123".into(), epoch: 1, incarnation: 1, generation: 1 },
        fence_mac: vec![1],
        base,
        root: after,
        set: BTreeMap::from([("main/web".to_owned(), entry)]),
        forget: Vec::new(),
    });
    let bytes = compress(&variant.encode(), None).unwrap().into();
    let variant = ToSpoke::Variant(VariantPart { digest: variant.digest(), base: None, bytes });
    let part = |object: &Object| {
        let bytes = compress(&object.body, None).unwrap().into();
        ToSpoke::Body(BodyPart { digest: object.digest, base: None, bytes })
    };
    (after, [delta, variant].into_iter().chain(objects.iter().map(part)).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn assignment_is_acked_applied_and_survives_hub_restart() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let spoke = Spoke::start(dir.path().join("s"), Some(hub.token("t1")), cluster());

    let mut session = hub.accept().await;
    assert_eq!(session.hello.fence, Fence::default());
    session.welcome("first").await;
    let after = assign(&session).await;
    let acked = |message| match message {
        ToHub::Ack { generation, root } => Some((generation, root)),
        ToHub::Nack { message, .. } => panic!("{message}"),
        _ => None,
    };
    assert_eq!(session.receive(acked).await, (1, after));
    let report = session
        .receive(|message| match message {
            ToHub::Report(report) if report.sync == Sync::Applied => Some(report),
            _ => None,
        })
        .await;
    assert_eq!((report.bundle.as_str(), report.objects), ("main/web", 1));

    hub.restart().await;
    let again = hub.accept().await;
    assert_eq!(again.hello.root, after);
    assert_eq!(again.hello.fence.generation, 1);
    assert_eq!(again.hello.session_token, b"first");
    assert_eq!(hub.joins(), ["edge-1"], "the spoke joins only once");
    spoke.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn receives_thousands_of_small_bodies_on_one_stream() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let spoke = Spoke::start(dir.path().join("s"), Some(hub.token("t1")), cluster());
    let mut session = hub.accept().await;
    session.welcome("first").await;
    let objects: Vec<Object> = (0..8_000).map(|n| config_map(&format!("m{n}"))).collect();
    let after = assign_all(&session, &objects).await;
    let acked = |message| match message {
        ToHub::Ack { root, .. } => Some(root),
        ToHub::Nack { message, .. } => panic!("{message}"),
        _ => None,
    };
    assert_eq!(session.receive(acked).await, after);
    spoke.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_spoke_needs_no_token() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let cluster = cluster();
    let path = dir.path().join("s");
    let first = Spoke::start(path.clone(), Some(hub.token("t1")), Arc::clone(&cluster));
    let mut session = hub.accept().await;
    session.welcome("first").await;
    let after = assign(&session).await;
    let healthy = |message| match message {
        ToHub::Report(report) if report.health == Health::Healthy => Some(()),
        _ => None,
    };
    session.receive(healthy).await;
    first.stop().await;
    session.closed().await;

    let second = Spoke::start(path, None, cluster);
    let session = hub.accept().await;
    assert_eq!((session.hello.root, session.hello.session_token), (after, b"first".to_vec()));
    assert_eq!(hub.joins(), ["edge-1"]);
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnects_with_certificate_renewed_over_the_stream() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let enrollment = || {
        let bytes = std::fs::read(path.join("enrolment.json")).unwrap();
        serde_json::from_slice::<serde_json::Value>(&bytes).unwrap()
    };
    let spoke = Spoke::start(path.clone(), Some(hub.token("t1")), cluster());
    let session = hub.accept().await;
    let old = enrollment()["certificates"].clone();
    session.welcome("first").await;
    let csr = request(&std::fs::read_to_string(path.join("key.pem")).unwrap());
    session.send(ToSpoke::Certificate(hub.sign(csr.as_bytes()))).await;

    let again = hub.accept().await;
    let kept = enrollment();
    assert_eq!(kept["certificates"], old, "the old certificate is kept until the hub accepts the new one");
    assert!(kept["next"].is_string());
    again.welcome("second").await;
    assign(&again).await;
    let mut again = again;
    again.receive(|message| matches!(message, ToHub::Ack { .. }).then_some(())).await;
    let kept = enrollment();
    assert_ne!(kept["certificates"], old);
    assert!(kept["next"].is_null());
    spoke.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_renewal_of_aging_certificate() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let spoke = Spoke::start(path.clone(), Some(hub.token("t1")), cluster());
    let session = hub.accept().await;
    spoke.stop().await;
    session.closed().await;

    // 90% of the lifetime has passed.
    age_certificate(&hub, &path, 9000, 1000);
    let spoke = Spoke::start(path, None, cluster());
    let mut session = hub.accept().await;
    session.welcome("first").await;
    let csr = session.receive(|message| if let ToHub::Renew(csr) = message { Some(csr) } else { None }).await;
    session.send(ToSpoke::Certificate(hub.sign(&csr))).await;
    hub.accept().await;
    assert_eq!(hub.renewals(), 0, "renewed over the stream, not through the Enroll service");
    spoke.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renews_expired_certificate_with_its_key() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let spoke = Spoke::start(path.clone(), Some(hub.token("t1")), cluster());
    // Keep the session open, or the spoke could reconnect and leave another one for the next `accept`.
    let session = hub.accept().await;
    spoke.stop().await;
    session.closed().await;
    age_certificate(&hub, &path, 9000, 0);
    let spoke = Spoke::start(path, None, cluster());
    hub.accept().await;
    assert_eq!((hub.renewals(), hub.joins().len()), (1, 1));
    spoke.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_token_keeps_spoke_running_and_key_unchanged() {
    let mut hub = Hub::start().await;
    hub.refuse_joins(true);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let spoke = Spoke::start(path.clone(), Some(hub.token("t1")), cluster());
    hub.refused().await;
    spoke.stop().await;
    let key = std::fs::read(path.join("key.pem")).unwrap();
    hub.refuse_joins(false);
    let spoke = Spoke::start(path.clone(), Some(hub.token("t1")), cluster());
    hub.accept().await;
    assert_eq!(std::fs::read(path.join("key.pem")).unwrap(), key);
    spoke.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_spoke_rejoins_only_with_a_new_token() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let spoke = Spoke::start(path.clone(), Some(hub.token("t1")), cluster());
    let session = hub.accept().await;
    session.send(ToSpoke::Refused(Refusal::Revoked)).await;
    session.closed().await;
    spoke.stop().await;
    assert_eq!(hub.joins().len(), 1);

    let spoke = Spoke::start(path, Some(hub.token("t2")), cluster());
    let session = hub.accept().await;
    assert_eq!(hub.joins().len(), 1, "the existing certificate is tried first");
    session.send(ToSpoke::Refused(Refusal::Revoked)).await;
    session.closed().await;
    hub.accept().await;
    assert_eq!(hub.joins().len(), 2);
    spoke.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fails_without_enrollment_or_token() {
    let dir = tempfile::tempdir().unwrap();
    let error = Spoke::start(dir.path().join("s"), None, cluster()).fails().await;
    assert!(error.to_string().contains("drover cluster join-token"), "{error}");
}

/// Returns the session once its spoke has stored an assignment; `None` if the stream ends first.
async fn deliver(mut session: Session) -> Option<Session> {
    let (after, messages) = assignment(session.hello.root, &[config_map("settings")]);
    session.try_send_all(&[hub::welcome("first")]).await?;
    if session.hello.root != after {
        session.try_send_all(&messages).await?;
        session.try_receive(|message| matches!(message, ToHub::Ack { .. }).then_some(())).await?;
    }
    Some(session)
}

#[tokio::test(flavor = "multi_thread")]
async fn many_spokes_run_in_one_process() {
    let mut hub = Hub::start().await;
    let dir = tempfile::tempdir().unwrap();
    let start =
        |name: String| Spoke::start(dir.path().join(&name), Some(hub.token("t1")), Arc::new(Memory::volatile(&name)));
    let spokes: Vec<Spoke> = (0..50).map(|number| start(number.to_string())).collect();
    // On a busy machine a spoke can give up a stream and open another, so this counts clusters and not streams.
    let (mut deliveries, mut by_cluster) = (JoinSet::new(), BTreeMap::new());
    while by_cluster.len() < spokes.len() {
        tokio::select! {
            session = hub.accept() => drop(deliveries.spawn(deliver(session))),
            Some(delivered) = deliveries.join_next() => {
                by_cluster.extend(delivered.unwrap().map(|session| (session.hello.cluster_uid.clone(), session)));
            }
        }
    }
    for spoke in spokes {
        spoke.stop().await;
    }
}

/// Replaces the spoke's certificate with one that became valid `ago_secs` ago and expires in `left_secs`.
fn age_certificate(hub: &Hub, path: &std::path::Path, ago_secs: u64, left_secs: u64) {
    let file = path.join("enrolment.json");
    let mut enrollment: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    let key = std::fs::read_to_string(path.join("key.pem")).unwrap();
    enrollment["certificates"] = hub.sign_aged(&key, ago_secs, left_secs).into();
    std::fs::write(&file, serde_json::to_vec(&enrollment).unwrap()).unwrap();
}
