//! Collects logs and ledger records from simulated fleets, keeping those that show a new field, variant or stored message.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use anyhow::{Context as _, Result};
use ciborium::Value;
use hub_core::state::command::{
    Backfill, BulkSuspension, CaAction, CaEvent, CaKeys, Command, Entry, FreezeAction, FreezeCommand, MovedOperator,
    OperatorAction, OperatorRequest, PreviousCa, ProvisionToken, RestoreFinding, SealedCa, Token, TokenOrigin,
};
use hub_core::state::notifications::{
    Change, Message, Notify, ReportedRollout, ReportedSource, ReportedStatuses, StatusState, Subject,
};
use hub_core::state::{Fleet, SessionId};
use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::spec::EventType;
use proto_model::Digest;
use proto_model::delta::ToHub;
use spoke_core::ledger::inventory::Inventory;
use spoke_core::ledger::release::ReleaseRecord;
use tests_sim::Settings;
use tests_sim::invariants::{Context, Invariant, Occurrence};

use crate::records::{Format, Sample};
use crate::replay::Log;

const SEEDS: u64 = 100;
/// The logs of this many seeds are kept whole.
const COMPLETE_SEEDS: u64 = 4;

#[derive(Default)]
struct Collected {
    keeps_every_entry: bool,
    logs: Vec<Log>,
    /// The state at the end of the last log.
    last: Option<Fleet>,
    samples: Vec<Sample>,
    shapes: BTreeSet<String>,
}

pub fn collect() -> Result<(Vec<Log>, Vec<Sample>)> {
    let collected = Rc::new(RefCell::new(Collected::default()));
    for seed in 0..4 {
        collected.borrow_mut().keeps_every_entry = true;
        let observer = Box::new(Observer(Rc::clone(&collected)));
        tests_sim::run_with_stages(Settings { seed, bug: None, is_traced: false }, Some(observer));
    }
    for seed in 0..20 {
        collected.borrow_mut().keeps_every_entry = seed < 2;
        let observer = Box::new(Observer(Rc::clone(&collected)));
        tests_sim::run_with_cut_offs(Settings { seed, bug: None, is_traced: false }, Some(observer));
    }
    for seed in 0..SEEDS {
        collected.borrow_mut().keeps_every_entry = seed < COMPLETE_SEEDS;
        let observer = Box::new(Observer(Rc::clone(&collected)));
        tests_sim::observe(Settings { seed, bug: None, is_traced: false }, observer);
    }
    let Collected { mut logs, samples, last, .. } = collected.take();
    logs.push(crate::delivery_log::record()?);
    logs.push(provision_commands()?);
    logs.push(unsimulated_commands(last.context("the simulation applied no entry")?)?);
    Ok((logs, samples))
}

const FOUR_EYES: &str = r#"{"waves": [{"approval": {"count": 2, "groups": ["release"]}}]}"#;
const WORKLOAD: &str = r#"{"role": "planner", "subjects": [{"kind": "Workload", "name": "ci", "issuer": "https://ci.example.com",
    "audience": "drover", "claims": {"sub": "job"}, "credentials": "issuer"}]}"#;

fn notification_changes(source: &str, commit: &str) -> Vec<Change> {
    let (source, commit, bundle) = (source.to_owned(), commit.to_owned(), format!("{source}/web"));
    let queue = |subject| {
        let message = Message { source: source.clone(), commit: commit.clone(), subject, text: "fixture".into() };
        Change::Queue(message, ["chat".to_owned(), "git".to_owned()].into())
    };
    let (state, superseded) = (StatusState::Pending, vec![(commit.clone(), 1)]);
    let statuses = ReportedStatuses { receiver: "git".into(), head: commit.clone(), state, superseded };
    let head =
        ReportedSource { commit: commit.clone(), at_unix_millis: 1, defects: Digest::of(b"fixture"), defective: 1 };
    vec![
        queue(Subject::Rollout { event: EventType::Failed, bundle: bundle.clone(), number: 1 }),
        queue(Subject::Defects),
        queue(Subject::Status { state, context: "drover/main/git".into() }),
        Change::Source(source.clone(), Some(head)),
        Change::Bundle(
            bundle,
            Some(ReportedRollout { earlier: vec![ReportedRollout::default()], ..ReportedRollout::default() }),
        ),
        Change::Statuses((source.clone(), "main/git".into()), Some(statuses)),
    ]
}

/// A management cluster that replaces an unused token, and a cluster that joins with the second one.
fn provision_commands() -> Result<Log> {
    let digest = Digest::of(b"fixture");
    let token = |id: &str, cluster: &str| Token {
        id: id.into(),
        secret: digest,
        names: vec![cluster.into()],
        labels: [("tier".to_owned(), "store".to_owned())].into(),
        uses: 1,
        expires_unix_millis: u64::MAX,
    };
    let provision = |id, serial| {
        let origin = TokenOrigin { manager: "mgmt".into(), object: "shops/shop".into(), uid: "uid".into(), serial };
        Command::ProvisionToken(Box::new(ProvisionToken { token: token(id, "shop"), origin }))
    };
    let enrol = |cluster: &str, id: &str| Command::Enrol { cluster: cluster.into(), token: id.into(), key: digest };
    let mut fleet = Fleet::new("fixture");
    let mut log = Log::new(&fleet);
    let manager = [Command::Token(token("t1", "mgmt")), enrol("mgmt", "t1")];
    for command in manager.into_iter().chain([provision("t2", 2), provision("t3", 3), enrol("shop", "t3")]) {
        let entry = Entry { parent: fleet.revision(), at_unix_millis: 0, commands: vec![command] };
        fleet.apply(&entry).with_context(|| format!("{entry:?}"))?;
        log.push(&entry, &fleet);
    }
    Ok(log)
}

/// Runs one rotation that expires, and one that is extended and finished.
fn ca_rotation(cluster: &str, session: SessionId, operator: impl Fn(OperatorAction) -> Command) -> Vec<Command> {
    let ca = |name: &str| SealedCa { certificate: name.into(), sealed_key: "00".into() };
    let previous = PreviousCa { ca: ca("old"), cross_certificate: "cross".into() };
    let keys = |serial| Box::new(CaKeys { serial, current: ca("new"), previous: Some(previous.clone()) });
    let change = |action| operator(OperatorAction::Ca(action));
    let SessionId { incarnation, number: session } = session;
    vec![
        change(CaAction::Start { keys: keys(1), overlap_secs: 0 }),
        Command::Ca(CaEvent::Expired { serial: 1 }),
        change(CaAction::Start { keys: keys(2), overlap_secs: 60 }),
        Command::Ca(CaEvent::Replica { id: 7, serial: 2 }),
        Command::Ca(CaEvent::Cluster { cluster: cluster.into(), incarnation, session, serial: 2 }),
        change(CaAction::MoveOperator(MovedOperator {
            id: "ab".into(),
            subject: hub_core::access::Subject::from_actor("ann"),
            role: None,
            issued_unix_millis: 1,
            expires_unix_millis: u64::MAX,
        })),
        change(CaAction::Extend { overlap_secs: 120 }),
        change(CaAction::Finish { force: true }),
    ]
}

fn unsimulated_commands(fleet: Fleet) -> Result<Log> {
    let name = fleet.sources().keys().next().context("no source")?.clone();
    let cluster = fleet.clusters().keys().next().context("no cluster")?.clone();
    let operator = |deed: OperatorAction| {
        Command::Operator(OperatorRequest {
            groups: Vec::new(),
            request: format!("{deed:?}"),
            actor: "admin".into(),
            reason: "fixture".into(),
            action: deed,
            answer: None,
        })
    };
    let source = |source: &str| Command::Source {
        source: source.into(),
        url: "https://git.example.com/moved.git".into(),
        reference: "main".into(),
        path: "fleet".into(),
        verified: true,
    };
    let (digest, commit) = (Digest::of(b"fixture"), "0".repeat(40));
    let session = fleet.clusters()[&cluster].session_id();
    let rotation = ca_rotation(&cluster, session, operator);
    let commands = [
        Command::SpokeRules {
            cluster: cluster.clone(),
            incarnation: session.incarnation,
            session: session.number,
            apply_rules: 2,
        },
        profile(&cluster, session),
        age_recipients(&cluster, session),
        Command::Notify(Notify::Record { version: 0, changes: notification_changes(&name, &commit) }),
        Command::Notify(Notify::Dequeue { receiver: "chat".into(), through: 1 }),
        operator(OperatorAction::CreateReplicaToken { id: "r1".into(), secret: digest, expires_unix_millis: u64::MAX }),
        Command::JoinReplica { token: "r1".into(), replica: 7 },
        operator(OperatorAction::RemoveReplica(7)),
        operator(OperatorAction::Backup),
        Command::BackedUp,
        Command::SetClock(fleet.at_unix_millis()),
        Command::DoubtClock { since_unix_millis: fleet.at_unix_millis() },
        Command::ConfirmClock,
        departure(fleet.clusters()[&cluster].number, session),
        Command::Restore(RestoreFinding::LostBodies([digest].into())),
        Command::Restore(RestoreFinding::RefusedRenewal { cluster: cluster.clone(), expired_unix_millis: 1 }),
        operator(log_read(&cluster)),
        Command::Freeze(FreezeCommand::Declare { id: "sale@1".into(), name: "sale".into(), spec: Box::default() }),
        operator(OperatorAction::Freeze(FreezeAction::Start { spec: Box::default(), duration_millis: 60_000 })),
        operator(OperatorAction::RevokeToken(fleet.tokens().keys().next().context("no join token")?.clone())),
        Command::PermitPolicies { source: "other".into(), policies: Some(vec![serde_json::from_str(FOUR_EYES)?]) },
        Command::RoleBinding { name: "ci".into(), spec: Some(serde_json::from_str(WORKLOAD)?) },
        operator(bulk_suspension(fleet.clusters()[&cluster].number)),
        operator(OperatorAction::RevokeCluster(cluster.clone())),
        Command::Declare { source: name.clone(), declared: [].into(), undeclared: [cluster.clone()].into() },
        operator(OperatorAction::RemoveCluster(cluster)),
        Command::Skipped { source: name.clone(), head: commit.clone(), commits: vec!["1".repeat(40)] },
        Command::Rendered { renderings: vec![(digest, digest)] },
        backfill(digest),
        Command::Collect { renderings: vec![digest] },
        Command::Rewind { source: name.clone(), commit: commit.clone() },
        operator(OperatorAction::ApproveRewind { source: name.clone(), commit }),
        source(&name),
        source("other"),
        Command::Forget { source: "other".into() },
    ];
    log_of(fleet, rotation.into_iter().chain(commands))
}

/// Applies each command in an entry of its own.
fn log_of(mut fleet: Fleet, commands: impl Iterator<Item = Command>) -> Result<Log> {
    let mut log = Log::new(&fleet);
    for command in commands {
        let entry = Entry { parent: fleet.revision(), at_unix_millis: fleet.at_unix_millis(), commands: vec![command] };
        fleet.apply(&entry).with_context(|| format!("{entry:?}"))?;
        log.push(&entry, &fleet);
    }
    Ok(log)
}

fn bulk_suspension(cluster: u32) -> OperatorAction {
    let (selector, clusters) = ("region=eu".into(), Bits([cluster].into()));
    OperatorAction::BulkSuspension(BulkSuspension { selector, clusters, bundle: None, duration_millis: Some(60_000) })
}

struct Observer(Rc<RefCell<Collected>>);

impl Invariant for Observer {
    fn name(&self) -> &'static str {
        "fixtures"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        let mut collected = self.0.borrow_mut();
        let result = match seen {
            Occurrence::Applied { entry, before, after } => collected.entry(entry, before, after),
            Occurrence::SpokeSent { message: ToHub::Report(report), .. } => {
                collected.sample(Format::Report, &serde_json::to_vec(report).unwrap_or_default())
            }
            Occurrence::Durable { key, bytes: Some(bytes), .. } => {
                let pack = key.strip_prefix("bundle/").and_then(|rest| rest.rsplit_once('/'));
                let pack = pack.map(|(bundle, _)| Format::Pack(bundle.into()));
                let inventory = Inventory::bundle_of(key).map(|bundle| Format::Inventory(bundle.into()));
                let release = key.starts_with(&ReleaseRecord::key("")).then_some(Format::Release);
                let receipts = (*key == spoke_core::ledger::receipts::KEY).then_some(Format::Receipts);
                collected.sample(pack.or(inventory).or(release).or(receipts).unwrap_or(Format::Ledger), bytes)
            }
            _ => Ok(()),
        };
        result.map_err(|error| error.to_string())
    }
}

impl Collected {
    fn entry(&mut self, entry: &Entry, before: &Fleet, after: &Fleet) -> Result<()> {
        let known = self.shapes.len();
        self.add_shapes("", &Value::serialized(&(entry, after))?);
        if self.shapes.len() == known && !self.keeps_every_entry {
            return Ok(());
        }
        if self.last.replace(after.clone()).as_ref() != Some(before) {
            self.logs.push(Log::new(before));
        }
        self.logs.last_mut().context("no log")?.push(entry, after);
        Ok(())
    }

    fn sample(&mut self, format: Format, bytes: &[u8]) -> Result<()> {
        let known = self.shapes.len();
        let first_line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
        self.add_shapes("", &serde_json::from_slice(first_line)?);
        if self.shapes.len() > known {
            self.samples.push((format, bytes.to_vec()));
        }
        Ok(())
    }

    /// Notes each key and text under its parent key. Words with digits or slashes are names or ids, and are left out.
    fn add_shapes(&mut self, parent: &str, value: &Value) {
        let shape = |text: &str| -> String {
            text.split(' ').filter(|word| !word.bytes().any(|byte| byte.is_ascii_digit() || byte == b'/')).collect()
        };
        match value {
            Value::Text(text) => drop(self.shapes.insert(format!("{parent}={}", shape(text)))),
            Value::Array(items) => items.iter().for_each(|item| self.add_shapes(parent, item)),
            Value::Map(entries) => {
                for (key, value) in entries {
                    self.add_shapes(parent, key);
                    let key = key.as_text().map(shape).filter(|key| !key.is_empty());
                    self.add_shapes(key.as_deref().unwrap_or(parent), value);
                }
            }
            _ => {}
        }
    }
}

fn log_read(cluster: &str) -> OperatorAction {
    let [cluster, bundle, pod, container] = [cluster, "main/web", "shop/web-0", "app"].map(str::to_owned);
    OperatorAction::ReadLog { cluster, bundle, pod, container }
}

fn departure(cluster: u32, session: SessionId) -> Command {
    use hub_core::state::command::{Departure, LastSeen};

    let last_seen = LastSeen { at_unix_millis: 1, version: "0.4.0".into(), acked_generation: 1 };
    Command::Departed(vec![Departure { cluster, incarnation: session.incarnation, session: session.number, last_seen }])
}

fn profile(cluster: &str, session: SessionId) -> Command {
    let profile = proto_model::profile::Profile {
        facts: [(proto_model::profile::KUBERNETES.into(), "1.31".into())].into(),
        variables: Some([("zone".into(), "a".into())].into()),
    };
    Command::Profile { cluster: cluster.into(), incarnation: session.incarnation, session: session.number, profile }
}

fn backfill(digest: Digest) -> Command {
    let pair = Pair { variant: digest, variables: digest };
    Command::Backfill(Backfill { bundle: 0, release: (0, 0), pairs: vec![(Some(pair), Bits([0].into()))] })
}

fn age_recipients(cluster: &str, session: SessionId) -> Command {
    Command::AgeRecipients {
        cluster: cluster.into(),
        incarnation: session.incarnation,
        session: session.number,
        recipients: proto_model::encrypted::AgeRecipients {
            own: Some(format!("age1{}", "q".repeat(58))),
            shared: vec![format!("age1{}", "p".repeat(58))],
        },
    }
}
