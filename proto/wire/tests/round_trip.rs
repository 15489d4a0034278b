//! Tests that every sync payload survives encoding in small messages, and that invalid input is rejected safely.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use prost::Message as _;
use proto_model::annotations::Prune;
use proto_model::assign::Entry;
use proto_model::delta::{BodyPart, Delta, HeldEntry, Hello, Recount, Refusal, ToHub, ToSpoke, VariantPart};
use proto_model::live_diff::{BundleDiff, Change, FieldDiff, ObjectDiff};
use proto_model::query::{Answer, Capabilities, QueryKind};
use proto_model::receipt::{Returned, SealedReceipt, SealedReceipts};
use proto_model::resume::{Interrupted, PartialPart, ReceivedVariant};
use proto_model::suspend::{self, Suspension, Suspensions};
use proto_model::{
    Assignment, Digest, Fence, GroupKind, Health, Identity, ObjectProblem, Permit, Report, RuleVersions, Sync, Value,
    Variables,
};
use proto_wire::limits;
use proto_wire::{WireError, sync as msg, to_hub, to_spoke};

fn digest() -> impl Strategy<Value = Digest> {
    any::<[u8; 32]>().prop_map(Digest)
}

fn receipts() -> impl Strategy<Value = SealedReceipts> {
    let receipt = (any::<u64>(), vec(any::<u8>(), 0..400)).prop_map(|(id, sealed)| SealedReceipt { id, sealed });
    btree_map(bundle(), receipt, 0..30)
}

fn bundle() -> impl Strategy<Value = String> {
    "[a-z0-9]{1,8}/[a-z0-9]([a-z0-9-]{0,20}[a-z0-9])?"
}

fn bytes(max: usize) -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 1..max)
}

fn fence() -> impl Strategy<Value = Fence> {
    ("[0-9a-f]{32}", any::<u64>(), any::<u64>(), any::<u64>())
        .prop_map(|(hub_id, epoch, incarnation, generation)| Fence { hub_id, epoch, incarnation, generation })
}

fn rules() -> impl Strategy<Value = RuleVersions> {
    (1..u32::MAX, 1..u32::MAX, 1..u32::MAX).prop_map(|(binding, ordering, health)| RuleVersions {
        binding,
        ordering,
        health,
    })
}

fn group_kind() -> impl Strategy<Value = GroupKind> {
    ("[a-z.]{0,12}", "[A-Z][a-z]{1,12}").prop_map(|(group, kind)| GroupKind { group, kind })
}

fn permit() -> impl Strategy<Value = Permit> {
    let revert = (any::<u64>(), any::<u64>(), btree_set("[A-Z][a-z.]{1,12}", 0..3)).prop_map(
        |(after_secs, attempt, protected_kinds)| {
            Box::new(proto_model::revert::RevertPermit { after_secs, attempt, protected_kinds })
        },
    );
    (any::<u64>(), btree_set(group_kind(), 0..3), any::<bool>(), any::<bool>(), proptest::option::of(revert)).prop_map(
        |(deletions, protected, confirmed, orphan, revert)| Permit {
            keep: Default::default(),
            deletions,
            protected,
            confirmed,
            orphan,
            revert,
        },
    )
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        ".{0,40}".prop_map(Value::Text),
        "-?[0-9]{1,10}(\\.[0-9]{1,4})?".prop_map(Value::Number),
        any::<bool>().prop_map(Value::Bool),
    ]
}

fn entry() -> impl Strategy<Value = Entry> {
    let run = (digest(), btree_map("[a-z.]{1,12}", value(), 0..5), permit(), rules()).prop_map(
        |(variant, variables, permit, rules)| {
            Entry::Run(Assignment { variant, variables: Variables(variables), permit, rules })
        },
    );
    prop_oneof![run, permit().prop_map(Entry::Remove)]
}

fn delta() -> impl Strategy<Value = Delta> {
    let forget = "gone/[a-z]{1,9}";
    (
        fence(),
        bytes(limits::FENCE_MAC_BYTES_MAX),
        digest(),
        digest(),
        btree_map(bundle().prop_filter("disjoint from forget", |name| !name.starts_with("gone/")), entry(), 0..40),
        btree_set(forget, 0..4),
    )
        .prop_map(|(fence, fence_mac, base, root, set, forget)| Delta {
            fence,
            fence_mac,
            base,
            root,
            set,
            forget: forget.into_iter().collect(),
        })
}

fn part() -> impl Strategy<Value = (Digest, Option<Digest>, Arc<[u8]>)> {
    (digest(), proptest::option::of(digest()), bytes(9_000))
        .prop_map(|(digest, base, bytes)| (digest, base, bytes.into()))
}

fn refusal() -> impl Strategy<Value = Refusal> {
    prop::sample::select(vec![
        Refusal::Revoked,
        Refusal::DuplicateIdentity,
        Refusal::OtherCluster,
        Refusal::Displaced,
        Refusal::Removed,
        Refusal::Retry,
        Refusal::ForeignFence,
    ])
}

fn to_spoke_payload() -> impl Strategy<Value = ToSpoke> {
    prop_oneof![
        (bytes(limits::SESSION_TOKEN_BYTES_MAX), any::<bool>(), any::<bool>(), any::<bool>()).prop_map(
            |(session_token, want_holding, want_reports, want_recount)| ToSpoke::Welcome {
                session_token,
                want_holding,
                want_reports,
                want_recount,
                addresses: vec!["hub-1:7443".into()],
            }
        ),
        delta().prop_map(ToSpoke::Delta),
        part().prop_map(|(digest, base, bytes)| ToSpoke::Variant(VariantPart { digest, base, bytes })),
        part().prop_map(|(digest, base, bytes)| ToSpoke::Body(BodyPart { digest, base, bytes })),
        bytes(limits::SYNC_CERTIFICATE_BYTES_MAX).prop_map(ToSpoke::Certificate),
        Just(ToSpoke::ResumeRequest),
        Just(ToSpoke::ReceiptRequest),
        (receipts(), any::<bool>()).prop_map(|(receipts, is_complete)| ToSpoke::Receipts { receipts, is_complete }),
        refusal().prop_map(ToSpoke::Refused),
        suspensions().prop_map(ToSpoke::Suspensions),
    ]
}

fn suspensions() -> impl Strategy<Value = Suspensions> {
    let scope = prop_oneof![bundle(), Just(suspend::CLUSTER.to_owned())];
    let one = (any::<u64>(), any::<u64>(), ".{0,80}", ".{0,80}").prop_map(|(id, left_millis, reason, by)| Suspension {
        id,
        remaining_millis: left_millis,
        reason,
        by,
    });
    btree_map(scope, one, 0..limits::SUSPENSIONS_PER_CLUSTER_MAX)
}

fn capabilities() -> impl Strategy<Value = Capabilities> {
    let diff = Capabilities { kinds: [QueryKind::Diff].into() };
    prop::sample::select(vec![Capabilities::default(), diff, Capabilities::all()])
}

fn hello() -> impl Strategy<Value = Hello> {
    (
        prop_oneof![fence(), Just(Fence::default())],
        bytes(limits::FENCE_MAC_BYTES_MAX),
        digest(),
        digest(),
        bytes(limits::SESSION_TOKEN_BYTES_MAX),
        "[0-9a-f-]{1,36}",
        rules(),
        ".{0,16}",
        (capabilities(), any::<u32>(), any::<bool>(), any::<u32>()),
    )
        .prop_map(|(fence, fence_mac, root, level, session_token, cluster_uid, rules, version, features)| Hello {
            fence,
            fence_mac,
            root,
            reports_digest: level,
            session_token,
            cluster_uid,
            rules,
            version,
            queries: features.0,
            receipts: (features.1 > 0).then_some(u64::from(features.1)),
            suspended: features.2,
            is_observing: !features.2,
            age_recipients: proto_model::encrypted::AgeRecipients {
                own: features.2.then(|| format!("age1{}", "q".repeat(58))),
                shared: vec![format!("age1{}", "p".repeat(58)); features.1 as usize % 17],
            },
            apply_rules: features.3 / 2,
            interrupted: Interrupted {
                has_parts: features.1 % 2 == 0,
                partial: features
                    .2
                    .then(|| Box::new(PartialPart { digest: root, length: features.3.into(), checksum: level })),
            },
            backend: if features.3 % 2 == 0 {
                proto_model::ansible::Backend::Kubernetes
            } else {
                proto_model::ansible::Backend::Ansible
            },
        })
}

fn identity() -> impl Strategy<Value = Identity> {
    (group_kind(), "[a-z]{0,63}", "[a-z.-]{1,250}").prop_map(|(kind, namespace, name)| Identity {
        kind,
        namespace,
        name,
    })
}

fn problem() -> impl Strategy<Value = ObjectProblem> {
    let reason = proptest::option::of(proptest::sample::select(proto_model::ProblemReason::ALL));
    let parts = (prop::array::uniform7("[ -~]{1,30}"), any::<bool>()).prop_map(|(texts, is_init_container)| {
        let [pod, container, condition, condition_status, state, image, detail] = texts;
        Box::new(proto_model::ProblemParts {
            pod,
            container,
            is_init_container,
            is_preflight: !is_init_container,
            condition,
            condition_status,
            state,
            image,
            detail,
        })
    });
    let fields = (proptest::option::of(bundle()), proptest::option::of(parts));
    (proptest::option::of(identity()), any::<bool>(), "[ -~]{1,240}", reason, any::<bool>(), fields).prop_map(
        |(object, is_final, message, reason, is_crashing_update, (other_bundle, parts))| ObjectProblem {
            object,
            is_final,
            message,
            reason,
            is_crashing_update,
            other_bundle,
            parts,
        },
    )
}

fn report() -> impl Strategy<Value = Report> {
    (
        (bundle(), any::<u64>(), proptest::option::of(digest()), digest()),
        (prop::sample::select(Sync::ALL), prop::sample::select(Health::ALL)),
        (any::<bool>(), any::<bool>(), any::<bool>()),
        (any::<u64>(), any::<u64>(), any::<u64>()),
        vec(problem(), 0..=limits::PROBLEMS_PER_REPORT_MAX),
    )
        .prop_map(|(key, (sync, health), bits, counts, problems)| Report {
            bundle: key.0,
            generation: key.1,
            variant: key.2,
            variables: key.3,
            sync,
            health,
            drifted: bits.0,
            suspended: bits.1,
            installed: bits.2,
            objects: counts.0,
            problems,
            problems_more: counts.1,
            release: Default::default(),
            since_unix_millis: counts.2,
        })
}

fn recount() -> impl Strategy<Value = Recount> {
    let prune = prop::sample::select(vec![Prune::Delete, Prune::First, Prune::Confirm, Prune::Keep]);
    (bundle(), entry(), btree_map(identity(), prune, 0..60), any::<bool>())
        .prop_map(|(bundle, entry, objects, orphans)| Recount { bundle, entry, objects, orphans })
}

fn to_hub_payload() -> impl Strategy<Value = ToHub> {
    let held = (digest(), proptest::option::of(digest())).prop_map(|(digest, variant)| HeldEntry { digest, variant });
    let received =
        (digest(), vec(any::<u8>(), 0..200)).prop_map(|(variant, missing)| ReceivedVariant { variant, missing });
    prop_oneof![
        btree_map(bundle(), received, 0..80).prop_map(ToHub::Resume),
        receipts().prop_map(|receipts| ToHub::Returned(Returned { receipts, ..Returned::default() })),
        hello().prop_map(ToHub::Hello),
        btree_map(bundle(), held, 0..80).prop_map(ToHub::Holding),
        recount().prop_map(ToHub::Recount),
        (vec(digest(), 0..50), vec(digest(), 0..300)).prop_map(|(variants, bodies)| ToHub::Need { variants, bodies }),
        (any::<u64>(), digest()).prop_map(|(generation, root)| ToHub::Ack { generation, root }),
        (any::<u64>(), "[ -~]{0,240}").prop_map(|(generation, message)| ToHub::Nack { generation, message }),
        report().prop_map(ToHub::Report),
        bytes(limits::SYNC_CERTIFICATE_BYTES_MAX).prop_map(ToHub::Renew),
        (
            0..=u64::MAX / 2,
            prop_oneof![
                diff().prop_map(Answer::Diff).prop_map(Ok),
                Just(Ok(Answer::DiffPending)),
                "[ -~]{1,80}".prop_map(Err)
            ]
        )
            .prop_map(|(id, result)| ToHub::Answer { id, result }),
    ]
}

fn diff() -> impl Strategy<Value = BundleDiff> {
    let text = || proptest::option::of(".{0,100}");
    let field = (".{0,40}", text(), text()).prop_map(|(pointer, live, bound)| FieldDiff { pointer, live, bound });
    let change = prop_oneof![
        Just(Change::Missing),
        Just(Change::Unwanted),
        "[ -~]{1,80}".prop_map(Change::Unknown),
        (vec(field, 0..20), any::<u64>()).prop_map(|(fields, more)| Change::Fields { fields, more }),
    ];
    let object = (identity(), change).prop_map(|(object, change)| ObjectDiff { object, change });
    (any::<u64>(), proptest::option::of(digest()), vec(object, 0..10), any::<u64>(), any::<u64>()).prop_map(
        |(generation, variant, objects, same, unseen)| BundleDiff {
            generation,
            variant,
            objects,
            unchanged: same,
            skipped: unseen,
        },
    )
}

fn decode_at_spoke(messages: &[msg::HubMessage]) -> Vec<Result<to_spoke::FromHub, WireError>> {
    let mut reader = to_spoke::Reader::default();
    messages.iter().filter_map(|message| reader.accept(message.clone()).transpose()).collect()
}

fn decode_at_hub(messages: &[msg::SpokeMessage]) -> Vec<Result<ToHub, WireError>> {
    let mut reader = to_hub::Reader::default();
    messages.iter().filter_map(|message| reader.accept(message.clone()).transpose()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tests_sweep::sample_or_whole(32, 192)))]

    #[test]
    fn hub_payloads_round_trip(payloads in vec(to_spoke_payload(), 1..4)) {
        let mut messages = Vec::new();
        for payload in &payloads {
            messages.extend(to_spoke::encode(payload).unwrap());
        }
        for message in &messages {
            prop_assert!(message.encoded_len() <= limits::SYNC_MESSAGE_BYTES_MAX);
            let through_bytes = msg::HubMessage::decode(&message.encode_to_vec()[..]).unwrap();
            prop_assert_eq!(&through_bytes, message);
        }
        let expected: Vec<_> =
            payloads.into_iter().map(|payload| Ok(to_spoke::FromHub::Payload(payload))).collect();
        prop_assert_eq!(decode_at_spoke(&messages), expected);
    }

    #[test]
    fn spoke_payloads_round_trip(payloads in vec(to_hub_payload(), 1..4)) {
        let mut messages = Vec::new();
        for payload in &payloads {
            messages.extend(to_hub::encode(payload).unwrap());
        }
        for message in &messages {
            prop_assert!(message.encoded_len() <= limits::SYNC_MESSAGE_BYTES_MAX);
        }
        prop_assert_eq!(decode_at_hub(&messages), payloads.into_iter().map(Ok).collect::<Vec<_>>());
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(pieces in vec((vec(any::<u8>(), 0..200), any::<bool>(), 0..7_u8), 0..8)) {
        use msg::{hub_message, spoke_message};
        let mut spoke = to_spoke::Reader::default();
        let mut hub = to_hub::Reader::default();
        for (data, last, kind) in pieces {
            if let Ok(message) = msg::HubMessage::decode(&data[..]) {
                let _ = spoke.accept(message);
            }
            if let Ok(message) = msg::SpokeMessage::decode(&data[..]) {
                let _ = hub.accept(message);
            }
            let chunk = msg::Chunk { data: data.into(), last };
            let down = match kind {
                0 => hub_message::Kind::Delta(chunk.clone()),
                1 => hub_message::Kind::Variant(chunk.clone()),
                2 => hub_message::Kind::Body(chunk.clone()),
                _ => hub_message::Kind::Certificate(chunk.clone()),
            };
            let up = match kind {
                0 => spoke_message::Kind::Holding(chunk),
                1 => spoke_message::Kind::Need(chunk),
                2 => spoke_message::Kind::Report(chunk),
                _ => spoke_message::Kind::Renew(chunk),
            };
            let _ = spoke.accept(msg::HubMessage { kind: Some(down) });
            let _ = hub.accept(msg::SpokeMessage { kind: Some(up) });
        }
    }

    // A corrupted delta is either rejected or decodes to a delta of the same encoded length, so no field was skipped.
    #[test]
    fn corrupted_delta_never_loses_fields(
        delta in delta(), at in any::<prop::sample::Index>(), to in any::<u8>()
    ) {
        let mut blob = msg::Delta::from(&delta).encode_to_vec();
        let at = at.index(blob.len());
        blob[at] = to;
        let chunk = msg::Chunk { data: blob.clone().into(), last: true };
        let message = msg::HubMessage { kind: Some(msg::hub_message::Kind::Delta(chunk)) };
        let decoded = to_spoke::Reader::default().accept(message);
        if let Ok(Some(to_spoke::FromHub::Payload(ToSpoke::Delta(read)))) = decoded {
            prop_assert_eq!(msg::Delta::from(&read).encoded_len(), blob.len());
        }
    }

    #[test]
    fn compression_round_trips(
        new in vec(any::<u8>(), 0..3_000), old in vec(any::<u8>(), 0..3_000), use_prefix in any::<bool>()
    ) {
        use proto_wire::compress::{compress, decompress};
        let prefix = use_prefix.then_some(&old[..]);
        let packed = compress(&new, prefix).unwrap();
        prop_assert_eq!(decompress(&packed, prefix, new.len()).unwrap(), new);
        let _ = decompress(&old, prefix, 100);
    }
}

fn delta_message(change: impl FnOnce(&mut msg::Delta)) -> Result<(), WireError> {
    let run = Entry::Run(Assignment {
        variant: Digest::of(b"variant"),
        variables: Variables(BTreeMap::from([("a".into(), Value::Number("1.10".into()))])),
        permit: Permit::default(),
        rules: proto_model::assign::RULES,
    });
    let delta = Delta {
        fence: Fence { hub_id: "h".into(), epoch: 1, incarnation: 1, generation: 2 },
        fence_mac: vec![1],
        base: Digest::of(b"base"),
        root: Digest::of(b"root"),
        set: BTreeMap::from([("main/web".into(), run)]),
        forget: vec!["main/old".into()],
    };
    let mut message = msg::Delta::from(&delta);
    change(&mut message);
    Delta::try_from(message).map(|_| ())
}

fn run(delta: &mut msg::Delta) -> &mut msg::Assignment {
    match &mut delta.set[0].kind {
        Some(msg::entry::Kind::Run(run)) => run,
        other => panic!("not a run: {other:?}"),
    }
}

#[test]
fn error_names_the_missing_field() {
    let missing = |field| Err(WireError::Missing(field));
    assert_eq!(delta_message(|_| {}), Ok(()));
    assert_eq!(delta_message(|delta| delta.fence = None), missing("delta.fence"));
    assert_eq!(delta_message(|delta| delta.root.clear()), missing("delta.root"));
    assert_eq!(delta_message(|delta| delta.base = vec![1; 31].into()), Err(WireError::Digest("delta.base")));
    assert_eq!(delta_message(|delta| delta.set[0].kind = None), missing("entry.kind"));
    assert_eq!(delta_message(|delta| run(delta).permit = None), missing("assignment.permit"));
    assert_eq!(delta_message(|delta| run(delta).rules = None), missing("assignment.rules"));
    assert_eq!(delta_message(|delta| run(delta).variant.clear()), missing("assignment.variant"));
    assert_eq!(delta_message(|delta| run(delta).variables[0].value = None), missing("variable.value"));
}

#[test]
fn rejects_duplicate_names() {
    let duplicate = |field, name: &str| Err(WireError::Duplicate { field, name: name.into() });
    assert_eq!(delta_message(|delta| delta.set.push(delta.set[0].clone())), duplicate("delta.set", "main/web"));
    assert_eq!(delta_message(|delta| delta.forget.push("main/web".into())), duplicate("delta.forget", "main/web"));
    let again = |delta: &mut msg::Delta| {
        let variable = run(delta).variables[0].clone();
        run(delta).variables.push(variable);
    };
    assert_eq!(delta_message(again), duplicate("assignment.variables", "a"));
}

#[test]
fn rejects_unknown_field_in_blob() {
    let body = msg::BodyPart { digest: vec![1; 32].into(), base: Vec::new().into(), data: vec![1].into() };
    let mut bytes = body.encode_to_vec();
    let decode = |bytes: &[u8]| {
        let chunk = msg::Chunk { data: bytes.to_vec().into(), last: true };
        let kind = Some(msg::hub_message::Kind::Body(chunk));
        to_spoke::Reader::default().accept(msg::HubMessage { kind })
    };
    assert!(decode(&bytes).is_ok());
    bytes.extend([15 << 3, 1]);
    assert_eq!(decode(&bytes), Err(WireError::UnknownField("body")));
}

#[test]
fn rejects_unknown_enum_value_and_protocol() {
    let refused = msg::Refused { reason: 99 };
    assert_eq!(Refusal::try_from(refused), Err(WireError::UnknownValue { field: "refused.reason", number: 99 }));
    assert_eq!(Refusal::try_from(msg::Refused { reason: 0 }), Err(WireError::Missing("refused.reason")));
    let hello = msg::Hello { protocol: 2, ..msg::Hello::default() };
    assert_eq!(Hello::try_from(hello), Err(WireError::Protocol { theirs: 2 }));
}

#[test]
fn limits_blob_size_from_spoke() {
    let mut hub = to_hub::Reader::default();
    let data = vec![0; limits::SYNC_CHUNK_BYTES_MAX];
    let mut accepted = 0;
    let rejection = loop {
        let chunk = msg::Chunk { data: data.clone().into(), last: false };
        let kind = Some(msg::spoke_message::Kind::Report(chunk));
        match hub.accept(msg::SpokeMessage { kind }) {
            Ok(None) => accepted += data.len(),
            Ok(Some(payload)) => panic!("got a payload before its last chunk: {payload:?}"),
            Err(error) => break error,
        }
        assert!(accepted <= limits::SYNC_REPORT_BYTES_MAX);
    };
    assert!(matches!(rejection, WireError::Chunk(_)), "{rejection}");
}

#[test]
fn move_may_interrupt_a_blob() {
    let chunk = msg::Chunk { data: vec![1].into(), last: false };
    let kind = Some(msg::hub_message::Kind::Delta(chunk));
    let mut reader = to_spoke::Reader::default();
    assert_eq!(reader.accept(msg::HubMessage { kind }), Ok(None));
    let end = to_spoke::encode_move(vec!["hub-2:7000".into()]).unwrap();
    assert_eq!(reader.accept(end), Ok(Some(to_spoke::FromHub::Move(vec!["hub-2:7000".into()]))));
}

#[test]
fn unknown_or_invalid_query_is_no_error() {
    let bundle = "main/web".to_owned();
    // An empty message in field 100, as a newer hub's question would be.
    let newer = [msg::Query { id: 7, bundle, question: None }.encode_to_vec(), vec![0xa2, 0x06, 0x00]].concat();
    let question = Some(msg::query::Question::Diff(msg::DiffQuestion {}));
    for query in [msg::Query::decode(&*newer).unwrap(), msg::Query { id: 7, bundle: String::new(), question }] {
        let read = decode_at_spoke(&[msg::HubMessage { kind: Some(msg::hub_message::Kind::Query(query)) }]);
        assert_eq!(read, [Ok(to_spoke::FromHub::Payload(ToSpoke::UnknownQuery { id: 7 }))]);
    }
}

proptest! {
    #[test]
    fn hello_announces_queries_to_old_and_new_hubs(hello in hello()) {
        let mut sent = msg::Hello::from(&Hello { queries: Capabilities::all(), ..hello });
        prop_assert_eq!(sent.queries.join(" "), "diff objects tree log compare dry_run prepull");
        sent.queries.push("from-a-newer-spoke".into());
        prop_assert_eq!(Hello::try_from(sent).unwrap().queries, Capabilities::all());
    }
}
