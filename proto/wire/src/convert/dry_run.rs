//! Converts the dry-run of an unmerged object to and from protobuf.

use proto_model::dry_run::{DryRunQuery, Finding, Verdict};
use proto_model::variant::ServiceAccount;

use crate::sync as msg;

/// Any other name means [`Verdict::Unchecked`], so that the verdict of a newer spoke does not pass for a good one.
const NAMES: [(Verdict, &str); 6] = [
    (Verdict::Accepted, "accepted"),
    (Verdict::UnknownKind, "unknownKind"),
    (Verdict::UnknownField, "unknownField"),
    (Verdict::Invalid, "invalid"),
    (Verdict::Denied, "denied"),
    (Verdict::Forbidden, "forbidden"),
];

pub(super) fn write_question(query: &DryRunQuery) -> msg::DryRunQuestion {
    let (account_namespace, account_name) =
        query.account.clone().map(|account| (account.namespace, account.name)).unwrap_or_default();
    msg::DryRunQuestion { manifest: query.manifest.clone(), account_namespace, account_name }
}

pub(super) fn read_question(question: msg::DryRunQuestion) -> DryRunQuery {
    let msg::DryRunQuestion { manifest, account_namespace: namespace, account_name: name } = question;
    DryRunQuery { manifest, account: (!name.is_empty()).then_some(ServiceAccount { namespace, name }) }
}

pub(super) fn write_finding(finding: &Finding) -> msg::DryRunFinding {
    let name = NAMES.iter().find(|(verdict, _)| *verdict == finding.verdict).map_or("unchecked", |(_, name)| *name);
    msg::DryRunFinding { verdict: name.to_owned(), message: finding.message.clone() }
}

pub(super) fn read_finding(finding: msg::DryRunFinding) -> Finding {
    let known = NAMES.iter().find(|(_, name)| *name == finding.verdict);
    known.map_or(Verdict::Unchecked, |(verdict, _)| *verdict).because(finding.message)
}
