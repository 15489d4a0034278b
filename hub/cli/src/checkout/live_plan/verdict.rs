//! Decides whether the result of a dry-run also holds after the merge. The cluster saw one object, not the whole change.

use hub_desired::source::kind_scope::scope;
use proto_model::Identity;
use proto_model::apply_order::may_depend_on;
use proto_wire::status::DryRunVerdict as Answer;

use crate::output::live_plan::LiveVerdict::{self, Accepted, Rejected, Unchecked};

const PLACEHOLDERS: &str = "placeholders stood in for secret, generated or unreported values";
const ACCOUNT: &str = "the dry-run used the merged service account, not that of this change";

#[derive(Default)]
pub(super) struct Circumstances<'a> {
    /// All objects that the plan adds or changes in the cluster.
    pub(super) changed: Vec<&'a Identity>,
    /// One of them that the bundle orders before this object.
    pub(super) follows: Option<&'a Identity>,
    /// An admission webhook or policy that the bundle changes or removes. The spoke does that first if it denies this object.
    pub(super) admission: Option<&'a Identity>,
    /// Whether placeholders may have decided the answer.
    pub(super) has_placeholders: bool,
    pub(super) changes_account: bool,
}

pub(super) fn depends_on_values(answer: Answer) -> bool {
    matches!(answer, Answer::Invalid | Answer::Denied)
}

impl Circumstances<'_> {
    pub(super) fn judge(&self, object: &Identity, answer: Answer, message: &str) -> (LiveVerdict, Option<String>) {
        let doubtful = |doubt: &str| (Unchecked, Some(format!("refused, but {doubt}: {message}")));
        // Any CRD has a dot in its group, and an operator may still install it.
        let is_custom = scope(&object.kind).is_none() && object.kind.group.contains('.');
        match answer {
            Answer::Accepted if self.changes_account => (Accepted, Some(ACCOUNT.into())),
            Answer::Accepted => (Accepted, self.has_placeholders.then(|| PLACEHOLDERS.into())),
            Answer::Unspecified | Answer::Unchecked => (Unchecked, Some(message.into())),
            Answer::UnknownKind if is_custom => (Unchecked, Some(message.into())),
            Answer::Forbidden if self.changes_account => doubtful(ACCOUNT),
            _ if self.has_placeholders && depends_on_values(answer) => doubtful(PLACEHOLDERS),
            Answer::Denied if let Some(earlier) = self.follows => doubtful(&format!("{earlier} is applied first")),
            Answer::Denied if let Some(other) = self.admission => {
                doubtful(&format!("the change to {other} may resolve that"))
            }
            _ => match self.changed.iter().find(|other| may_resolve(other, object, answer)) {
                Some(other) => doubtful(&format!("the change to {other} may resolve that")),
                None => (Rejected, Some(message.into())),
            },
        }
    }
}

/// Narrower than the preflight's rule, because no real apply follows: a new Namespace does not excuse a misspelt field.
fn may_resolve(other: &Identity, object: &Identity, answer: Answer) -> bool {
    let is_prerequisite = other != object && may_depend_on(object, other);
    match answer {
        Answer::UnknownField | Answer::Invalid => is_prerequisite && other.kind.kind == "CustomResourceDefinition",
        Answer::Denied => is_prerequisite && other.kind.is("", "Namespace"),
        Answer::Forbidden => is_prerequisite,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proto_model::GroupKind;

    use super::*;

    fn identity(api_version: &str, kind: &str, name: &str) -> Identity {
        Identity { kind: GroupKind::of(api_version, kind), namespace: "shop".into(), name: name.into() }
    }

    #[test]
    fn only_a_possible_cause_excuses_a_rejection() {
        let (web, widget) = (identity("apps/v1", "Deployment", "web"), identity("a.io/v1", "Widget", "one"));
        let namespace = identity("v1", "Namespace", "shop");
        let crd = identity("apiextensions.k8s.io/v1", "CustomResourceDefinition", "widgets.a.io");
        let plain = Circumstances::default();
        let prerequisites = Circumstances { changed: vec![&namespace, &crd], ..Circumstances::default() };
        let placeholders = Circumstances { has_placeholders: true, ..Circumstances::default() };
        let account = Circumstances { changes_account: true, ..Circumstances::default() };
        let ordered = Circumstances { follows: Some(&widget), ..Circumstances::default() };
        let webhook = identity("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "policies");
        let repaired = Circumstances { admission: Some(&webhook), ..Circumstances::default() };
        for (circumstances, object, answer, expected) in [
            (&plain, &web, Answer::Unspecified, Unchecked),
            (&plain, &web, Answer::UnknownKind, Rejected),
            (&plain, &widget, Answer::UnknownKind, Unchecked),
            (&plain, &widget, Answer::UnknownField, Rejected),
            (&prerequisites, &widget, Answer::UnknownField, Unchecked),
            (&prerequisites, &web, Answer::UnknownField, Rejected),
            (&prerequisites, &web, Answer::Denied, Unchecked),
            (&prerequisites, &web, Answer::NotPermitted, Rejected),
            (&placeholders, &web, Answer::Invalid, Unchecked),
            (&placeholders, &web, Answer::UnknownField, Rejected),
            (&account, &web, Answer::Forbidden, Unchecked),
            (&account, &web, Answer::Denied, Rejected),
            (&repaired, &web, Answer::Denied, Unchecked),
            (&repaired, &web, Answer::Invalid, Rejected),
            (&ordered, &web, Answer::Denied, Unchecked),
            (&ordered, &web, Answer::Invalid, Rejected),
        ] {
            assert_eq!(circumstances.judge(object, answer, "").0, expected, "{object} {answer:?}");
        }
    }
}
