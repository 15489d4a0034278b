//! What a bundle may do next.

use proto_model::Identity;

use crate::object::diff::Why;

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Namespace(String),
    Look(Identity),
    /// Ask what would come of applying it.
    Rehearse(Identity),
    Apply(Identity, Why),
    /// Ask whether what it calls answers.
    Await(Identity),
    /// Look at it and take our marks off it.
    Release(Identity),
    /// Look at it and delete it, if what is seen allows that.
    Remove(Identity),
}

impl Step {
    /// The object that it is about.
    pub(super) fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Namespace(_) => None,
            Self::Look(identity)
            | Self::Rehearse(identity)
            | Self::Apply(identity, _)
            | Self::Await(identity)
            | Self::Release(identity)
            | Self::Remove(identity) => Some(identity),
        }
    }
}
