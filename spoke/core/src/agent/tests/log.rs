//! Formats effects as log lines that tests can compare.

use proto_model::delta::ToHub;
use proto_model::object;

use super::fake::World;
use crate::agent::Effect;
use crate::port::Op;

impl World {
    pub(super) fn log_effect(&mut self, effect: &Effect) {
        let text = match effect {
            Effect::Load { .. } => "load".into(),
            Effect::Send(message) => self.describe_message(message),
            Effect::Store { write, .. } => {
                let key = |key: &str| match key.split('/').collect::<Vec<_>>()[..] {
                    ["bundle", source, bundle, _] => format!("bundle/{source}/{bundle}"),
                    _ => key.to_owned(),
                };
                let puts = write.puts.iter().map(|(name, _)| key(name));
                let deletes = write.deletes.iter().map(|name| format!("-{}", key(name)));
                format!("store {}", puts.chain(deletes).collect::<Vec<_>>().join(" "))
            }
            Effect::Execute { op, .. } => describe(op),
            Effect::Probe { .. } => "probe".into(),
            Effect::KeepLog { job, .. } => format!("keep log {}", job.query.pod),
            Effect::SendLog { .. } => "send log".into(),
            Effect::RunPlaybook(_) | Effect::CancelPlaybook => "playbook".into(),
            Effect::Recover { .. } => "recover".into(),
            Effect::ReadTree { token, .. } => format!("read tree {token}"),
            Effect::Compare { token, .. } => format!("compare {token}"),
            Effect::DryRun { token, .. } => format!("dry-run {token}"),
            Effect::Prepull { token, .. } => format!("pre-pull {token}"),
            Effect::Watch(kinds) => {
                let kinds: Vec<String> = kinds.keys().map(|kind| kind.kind.to_string()).collect();
                format!("watch {}", kinds.join(" "))
            }
            Effect::EndSession { reason } => format!("end session: {reason}"),
            Effect::Halt { reason } => format!("halt: {reason}"),
            Effect::SuspensionResponse { id, result } => match result {
                Ok(suspended) => format!("confirmed {id}: {} suspended", suspended.len()),
                Err(reason) => format!("refused {id}: {reason}"),
            },
            // Tests check timers, Events and the status ConfigMap separately.
            Effect::Wake { .. } | Effect::RecordEvent(_) | Effect::Publish { .. } => return,
        };
        self.log.push(text);
    }

    fn describe_message(&self, message: &ToHub) -> String {
        match message {
            ToHub::Hello(hello) => {
                format!("send Hello at {}", hello.fence.generation)
            }
            ToHub::Holding(entries) => {
                format!("send Holding {}", entries.keys().cloned().collect::<Vec<_>>().join(" "))
            }
            ToHub::Recount(recount) => format!("send Recount {}", recount.bundle),
            ToHub::Need { variants, bodies } => {
                format!("send Need {} variants, {} bodies", variants.len(), bodies.len())
            }
            ToHub::Ack { generation, .. } => format!("send Ack {generation}"),
            ToHub::Nack { generation, message } => format!("send Nack {generation}: {message}"),
            ToHub::Report(report) => {
                format!("send Report {} {} {}", report.bundle, report.sync, report.health)
            }
            ToHub::ClusterError(message) => format!("send ClusterError {message}"),
            ToHub::Strays(strays) => format!("send Strays {}", strays.bundle),
            ToHub::Fields(report) => format!("send Fields {}", report.bundle),
            ToHub::Returned(returned) => format!("returned {} receipts", returned.receipts.len()),
            ToHub::Resume(received) => {
                format!("send Resume {}", received.keys().cloned().collect::<Vec<_>>().join(" "))
            }
            ToHub::Renew(_) => "send Renew".into(),
            ToHub::Profile(_) => "send Profile".into(),
            ToHub::Answer { id, .. } => format!("send Answer {id}"),
        }
    }
}

pub(super) fn describe(op: &Op) -> String {
    match op {
        Op::Discover(kind) => format!("discover {}", kind.kind),
        Op::Get { identity, .. } => format!("get {identity}"),
        Op::Apply { manifest, dry_run, .. } => {
            let verb = if *dry_run { "dry-run" } else { "apply" };
            format!("{verb} {}", object::identity(manifest).unwrap())
        }
        Op::DryRunCreate { manifest, .. } => format!("dry-run creating {}", object::identity(manifest).unwrap()),
        Op::Contents { of, .. } => format!("contents of {of}"),
        Op::Delete { identity, .. } => format!("delete {identity}"),
        Op::EnsureNamespace(name) => format!("ensure namespace {name}"),
        Op::Patch { identity, .. } => format!("patch {identity}"),
        Op::List { kind, .. } => format!("list {}", kind.kind),
        Op::ListPods { .. } => "list Pod".into(),
        Op::ListPage(query) => format!("list {}", query.kind.kind),
        Op::DeletedJobs { .. } => "list deleted Job".into(),
        Op::Connect(addresses) => format!("connect {addresses:?}"),
        Op::As(account, op) => format!("as {}: {}", account.name, describe(op)),
    }
}
