//! The facts behind a problem's message, so that nobody has to parse it.
//!
//! | message | parts |
//! |---|---|
//! | `Pod web-1, container app: CrashLoopBackOff: exit code 1` | `pod`, `container`, `state`, `detail` |
//! | `Pod web-1, container app: ImagePullBackOff: web:typo not found` | the same, and `image` |
//! | `condition Ready is False: Expired: renew it` | `condition`, `condition_status`, `state`, `detail` |

use serde::{Deserialize, Serialize};

use crate::stored::is_default;

/// A registry's error that reads well right after the image's name.
pub const IMAGE_NOT_FOUND: &str = "not found";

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
    /// The reason that Kubernetes gives, such as `CrashLoopBackOff`.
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
        place.join(", ")
    }

    /// Whether they name a place and what is wrong there, so that the message adds nothing.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let has_any = |fields: [&String; 3]| fields.iter().any(|field| !field.is_empty());
        has_any([&self.pod, &self.container, &self.condition]) && has_any([&self.state, &self.image, &self.detail])
    }

    /// From the place down to the cause. Hubs of 0.4 and earlier parse this form.
    #[must_use]
    pub fn sentence(&self) -> String {
        let separator = if self.detail == IMAGE_NOT_FOUND { " " } else { ": " };
        join(": ", &[&self.place(), &self.state, &join(separator, &[&self.image, &self.detail])])
    }

    /// Every field of text.
    pub fn texts_mut(&mut self) -> [&mut String; 7] {
        let Self { pod, container, is_init_container: _, condition, condition_status, state, image, detail } = self;
        [pod, container, condition, condition_status, state, image, detail]
    }
}

/// Joins the texts that are not empty.
#[must_use]
pub fn join(separator: &str, texts: &[&str]) -> String {
    texts.iter().filter(|text| !text.is_empty()).copied().collect::<Vec<_>>().join(separator)
}
