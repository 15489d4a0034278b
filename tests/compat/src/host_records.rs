//! Samples of a host spoke's ledger records, with every field set.

use anyhow::Result;
use proto_model::ansible::{Playbooks, file};
use proto_model::{Object, Settings, Value, Variant};
use spoke_core::Now;
use spoke_core::ledger::hosts::{Deadline, FailureCause, HostResult, RunFailure, RunRecord, RunResult};
use spoke_core::ledger::pack::Content;

use crate::records::{Format, Sample};

const BUNDLE: &str = "main/tills";

/// The pack of an Ansible bundle, and the record of its runs.
///
/// # Errors
/// A sample file is invalid.
pub fn samples() -> Result<Vec<Sample>> {
    let manifests = [file::manifests("site.yml", false, b"[]")?, file::manifests("files/a", true, &[0xff])?].concat();
    let objects = manifests.iter().map(Object::new).collect::<Result<Vec<_>, _>>()?;
    let text = |text: &str| Some(text.to_owned());
    let playbooks = Playbooks {
        playbook: "site.yml".into(),
        inventory: text("hosts.yml"),
        limit: text("tills"),
        health: text("health.yml"),
        removal: text("remove.yml"),
        timeout_secs: Some(60),
        check_interval_secs: Some(0),
        encrypted_vars: vec!["secrets.yml".into()],
        bundle: BUNDLE.into(),
    };
    let settings = Settings { ansible: Some(Box::new(playbooks)), ..Settings::default() };
    let variant = Variant { settings, objects: objects.iter().map(|object| object.digest).collect() };
    let body = |digest: &_| objects.iter().find(|object| object.digest == *digest).map(|object| object.body.clone());
    let content = Content::new(variant, body).map_err(|digest| anyhow::anyhow!("no body for {digest}"))?;

    let failure = |cause| Some(RunFailure { cause, message: "failed".into() });
    let result = |error, host| {
        let host = HostResult { failure: failure(host), drift: text("has drifted") };
        Some(RunResult { error: failure(error), hosts: [("till".to_owned(), host)].into() })
    };
    let deadline = Some(Deadline::after(10_000, Now { mono_millis: 1, unix_millis: 1_700_000_000_000 }));
    let record = RunRecord {
        installed: true,
        variant: Some(content.digest()),
        variables: [("lanes".to_owned(), Value::Number("3".into()))].into_iter().collect(),
        depends_on: vec!["main/base".into()],
        is_removal: true,
        has_succeeded: true,
        is_running: true,
        attempts: 2,
        health_failures: 1,
        run: result(FailureCause::Interrupted, FailureCause::Playbook),
        check: result(FailureCause::Decryption, FailureCause::Unreachable),
        health: result(FailureCause::Setup, FailureCause::Playbook),
        next_run: deadline,
        next_check: deadline,
        next_health: deadline,
    };
    Ok(vec![(Format::Pack(BUNDLE.into()), content.encode(BUNDLE)), (Format::HostRuns, record.encode())])
}
