//! The results of dry-runs and reads, which decide how one object is applied. A new desired state resets it.

use proto_model::Digest;

use crate::object::leftover_fields::Rejection;

#[derive(Debug, Default)]
pub(crate) struct Preflight {
    /// The dry-run succeeded or was inconclusive.
    pub(crate) has_passed: bool,
    /// An immutable field changed, so the object must be deleted and created again.
    pub(crate) recreate: bool,
    /// Whether an autoscaler outside all bundles targets it. `None` until checked.
    pub(crate) is_autoscaled: Option<bool>,
    pub(crate) rejection: Rejection,
    /// Set if the next apply is the whole change, and needs no dry-run.
    pub(crate) single_write: Option<Box<SingleWrite>>,
    /// Such an apply has failed.
    pub(crate) is_required: bool,
    /// Another object has failed on this admission object; see [`crate::reconcile::admission`].
    pub(crate) goes_first: bool,
    pub(crate) deferral: Deferral,
    pub(crate) skipped_copy: Option<SkippedCopy>,
}

/// The progress of a dry-run that was rejected while an earlier object was pending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Deferral {
    #[default]
    None,
    Waiting,
    /// The earlier object may change the CRD, or delete this object.
    WaitingForSchema,
    Repeating,
}

/// This bundle's copy of a CRD is not applied, because it would take fields from another bundle's.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SkippedCopy {
    pub(crate) message: String,
    /// The copy also adds fields, which the rest of the release may need.
    pub(crate) holds_release: bool,
}

/// The inventory entry before an apply without a dry-run.
#[derive(Debug)]
pub(crate) struct SingleWrite {
    pub(crate) uid: Option<String>,
    pub(crate) applied: Option<Digest>,
}

impl Preflight {
    pub(crate) fn on_applied(&mut self) {
        (self.recreate, self.rejection, self.single_write) = (false, Rejection::default(), None);
        self.deferral = Deferral::None;
        self.skipped_copy = None;
    }
}
