//! The facts behind a problem's message, so that nobody has to parse it.
//!
//! | message | parts |
//! |---|---|
//! | `Pod web-1, container app: CrashLoopBackOff: exit code 1` | `pod`, `container`, `state`, `detail` |
//! | `Pod web-1, container app: ImagePullBackOff: web:typo not found` | the same, and `image` |
//! | `condition Ready is False: Expired: renew it` | `condition`, `condition_status`, `state`, `detail` |
//! | `was rejected in the preflight dry-run: Job "j" is invalid: spec: Required` | `is_preflight`, `state`, `detail` |

use serde::{Deserialize, Serialize};

use crate::stored::is_default;

/// A registry's error that reads well right after the image's name.
pub const IMAGE_NOT_FOUND: &str = "not found";

/// Starts the message of a rejection, and continues the object's name.
pub const PREFLIGHT: &str = "was rejected in the preflight dry-run";

/// A field that does not apply is empty. Together they have at most `limits::PROBLEM_BYTES_MAX` bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProblemParts {
    #[serde(skip_serializing_if = "is_default")]
    pub pod: String,
    #[serde(skip_serializing_if = "is_default")]
    pub container: String,
    #[serde(skip_serializing_if = "is_default")]
    pub is_init_container: bool,
    /// The type of a status condition, such as `Ready`.
    #[serde(skip_serializing_if = "is_default")]
    pub condition: String,
    #[serde(skip_serializing_if = "is_default")]
    pub condition_status: String,
    /// Whether the API server rejected the object in the dry-run before any write.
    #[serde(skip_serializing_if = "is_default")]
    pub is_preflight: bool,
    /// The reason that Kubernetes gives, such as `CrashLoopBackOff`, or the words that introduce a rejection.
    #[serde(skip_serializing_if = "is_default")]
    pub state: String,
    /// An image that cannot be pulled.
    #[serde(skip_serializing_if = "is_default")]
    pub image: String,
    /// Such as `exit code 1`. For a suspension: its end, author and reason.
    #[serde(skip_serializing_if = "is_default")]
    pub detail: String,
}

impl ProblemParts {
    /// `None` unless the message starts with [`PREFLIGHT`]. The API server names the object before the field at fault.
    #[must_use]
    pub fn of_rejection(message: &str) -> Option<Self> {
        let answer = message.strip_prefix(PREFLIGHT)?.strip_prefix(": ")?;
        let names_object = |(start, _): &(&str, &str)| {
            start.ends_with("\" is invalid") || start.starts_with("failed to create typed patch object (")
        };
        let (state, detail) = answer.split_once(": ").filter(names_object).unwrap_or(("", answer));
        Some(Self { is_preflight: true, state: state.into(), detail: detail.into(), ..Self::default() })
    }

    /// The cause, and the rest. `context` names the object and the place in it.
    #[must_use]
    pub fn cause_first(&self, context: &str) -> (String, String) {
        let Self { condition, state, image, detail, .. } = self;
        if !image.is_empty() {
            (format!("cannot pull image {}", join(": ", &[image, detail])), join(": ", &[context, state]))
        } else if (self.is_preflight || !condition.is_empty()) && !detail.is_empty() {
            // A condition's reason is a code for programs.
            (detail.clone(), join(": ", &[context, state]))
        } else {
            (join(": ", &[state, detail]), context.to_owned())
        }
    }

    /// The part of the object, such as `Pod web-1, container app`.
    #[must_use]
    pub fn place(&self) -> String {
        let mut place = Vec::new();
        if !self.pod.is_empty() {
            place.push(format!("Pod {}", self.pod));
        }
        if !self.container.is_empty() {
            place.push(format!("{}container {}", if self.is_init_container { "init " } else { "" }, self.container));
        }
        if !self.condition.is_empty() {
            place.push(format!("condition {} is {}", self.condition, self.condition_status));
        }
        if self.is_preflight {
            place.push(PREFLIGHT.to_owned());
        }
        place.join(", ")
    }

    /// Whether they name a place and what is wrong there, so that the message adds nothing.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let has_any = |fields: [&String; 3]| fields.iter().any(|field| !field.is_empty());
        let has_place = self.is_preflight || has_any([&self.pod, &self.container, &self.condition]);
        has_place && has_any([&self.state, &self.image, &self.detail])
    }

    /// From the place down to the cause. `hub/migrate` reads this form.
    #[must_use]
    pub fn sentence(&self) -> String {
        let separator = if self.detail == IMAGE_NOT_FOUND { " " } else { ": " };
        join(": ", &[&self.place(), &self.state, &join(separator, &[&self.image, &self.detail])])
    }

    /// Every field of text.
    pub fn texts_mut(&mut self) -> [&mut String; 7] {
        let Self {
            pod,
            container,
            is_init_container: _,
            condition,
            condition_status,
            is_preflight: _,
            state,
            image,
            detail,
        } = self;
        [pod, container, condition, condition_status, state, image, detail]
    }
}

/// Joins the texts that are not empty.
#[must_use]
pub fn join(separator: &str, texts: &[&str]) -> String {
    texts.iter().filter(|text| !text.is_empty()).copied().collect::<Vec<_>>().join(separator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_keeps_its_sentence_and_leads_with_the_field() {
        for (answer, cause) in [
            ("Job.batch \"j\" is invalid: spec.x: Required value", "spec.x: Required value"),
            ("failed to create typed patch object (s/j; batch/v1, Kind=Job): .spec.x: unknown", ".spec.x: unknown"),
            ("admission webhook \"w\" denied the request: no", "admission webhook \"w\" denied the request: no"),
        ] {
            let message = format!("{PREFLIGHT}: {answer}");
            let parts = ProblemParts::of_rejection(&message).unwrap_or_default();
            assert!(parts.is_complete());
            assert_eq!((parts.sentence(), parts.cause_first("").0), (message, cause.to_owned()));
        }
        assert_eq!(ProblemParts::of_rejection("is invalid: no"), None);
    }
}
