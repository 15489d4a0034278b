//! The result of a successful rendering.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::VariantMeta;
use hub_desired::source::catalog::Defect;
use proto_model::{Digest, Object, Variant};

#[derive(Clone, Debug, Default)]
pub struct Rendered {
    pub variant: Variant,
    /// In the variant's order.
    pub objects: Vec<Object>,
    pub meta: VariantMeta,
    /// Warnings that do not hold the bundle, such as skipped chart tests.
    pub notes: Vec<Defect>,
    /// The values that the placeholders in `objects` had in this run.
    pub generated: GeneratedValues,
    /// In a preview, the encrypted files that were replaced by placeholders.
    pub encrypted: BTreeMap<String, EncryptedValues>,
}

/// The digest of each ciphertext in a file, by the value's path.
pub(crate) type EncryptedValues = BTreeMap<String, Digest>;

/// The values of one run of Helm, by the number of their placeholder.
#[derive(Clone, Default)]
pub struct GeneratedValues {
    pub(crate) texts: Vec<String>,
    /// The attributes of its certificates, without those that are random.
    pub(crate) certificate_attributes: BTreeSet<String>,
}

impl std::fmt::Debug for GeneratedValues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} generated values", self.texts.len())
    }
}
