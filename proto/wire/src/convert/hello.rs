//! Converts the session handshake (`Hello`, `Holding` and `Refused`) to and from protobuf.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto_model::ansible::Backend;
use proto_model::delta::{HeldEntry, Hello, Refusal};
use proto_model::encrypted::{AgeRecipients, is_classic_recipient};
use proto_model::name::check_full_bundle;
use proto_model::query::{Capabilities, QueryKind};
use proto_model::resume::{Interrupted, PartialPart};

use super::enums::{read_refusal, write_refusal};
use super::query::capability;
use super::{WireError, at_most, digest, digest_bytes, optional_bytes, optional_digest, required, required_text};
use crate::{PROTOCOL, limits, sync as msg};

impl From<&Hello> for msg::Hello {
    fn from(hello: &Hello) -> Self {
        Self {
            protocol: PROTOCOL,
            fence: Some((&hello.fence).into()),
            fence_mac: Bytes::copy_from_slice(&hello.fence_mac),
            root: digest_bytes(&hello.root),
            level: digest_bytes(&hello.reports_digest),
            session_token: Bytes::copy_from_slice(&hello.session_token),
            cluster_uid: hello.cluster_uid.clone(),
            rules: Some(hello.rules.into()),
            version: hello.version.clone(),
            queries: hello.queries.kinds.iter().map(|kind| capability(*kind).to_owned()).collect(),
            suspends: 1,
            suspended: hello.suspended,
            observing: hello.is_observing,
            age_recipients: (!hello.age_recipients.is_empty()).then(|| msg::AgeRecipients {
                own: hello.age_recipients.own.clone().unwrap_or_default(),
                shared: hello.age_recipients.shared.clone(),
            }),
            recounts: 1,
            receipts: hello.receipts,
            apply_rules: hello.apply_rules,
            ansible: hello.backend == Backend::Ansible,
            has_parts: hello.interrupted.has_parts,
            partial: hello.interrupted.partial.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<msg::Hello> for Hello {
    type Error = WireError;

    fn try_from(hello: msg::Hello) -> Result<Self, WireError> {
        if hello.protocol != PROTOCOL {
            return Err(WireError::Protocol { theirs: hello.protocol });
        }
        at_most("hello.fence_mac", hello.fence_mac.len(), limits::FENCE_MAC_BYTES_MAX)?;
        let queries = read_capabilities(&hello);
        let token = hello.session_token;
        at_most("hello.session_token", token.len(), limits::SESSION_TOKEN_BYTES_MAX)?;
        at_most("hello.version", hello.version.len(), limits::VERSION_BYTES_MAX)?;
        let uid = hello.cluster_uid;
        Ok(Self {
            fence: required("hello.fence", hello.fence)?.try_into()?,
            fence_mac: hello.fence_mac.into(),
            root: digest("hello.root", &hello.root)?,
            reports_digest: digest("hello.level", &hello.level)?,
            session_token: token.into(),
            cluster_uid: required_text("hello.cluster_uid", uid, limits::CLUSTER_UID_BYTES_MAX)?,
            rules: required("hello.rules", hello.rules)?.try_into()?,
            version: hello.version,
            queries,
            suspended: hello.suspended,
            is_observing: hello.observing,
            age_recipients: read_age_recipients(hello.age_recipients.unwrap_or_default()),
            receipts: hello.receipts,
            apply_rules: hello.apply_rules,
            backend: if hello.ansible { Backend::Ansible } else { Backend::Kubernetes },
            interrupted: Interrupted {
                has_parts: hello.has_parts,
                partial: hello.partial.map(PartialPart::try_from).transpose()?.map(Box::new),
            },
        })
    }
}

fn read_capabilities(hello: &msg::Hello) -> Capabilities {
    let is_announced = |kind: &QueryKind| hello.queries.iter().any(|name| name == capability(*kind));
    Capabilities { kinds: QueryKind::ALL.into_iter().filter(is_announced).collect() }
}

/// Skips keys of another type, which a newer spoke may have.
fn read_age_recipients(keys: msg::AgeRecipients) -> AgeRecipients {
    let shared = keys.shared.into_iter().filter(|key| is_classic_recipient(key));
    AgeRecipients {
        own: Some(keys.own).filter(|key| is_classic_recipient(key)),
        shared: shared.take(limits::SHARED_RECIPIENTS_MAX).collect(),
    }
}

pub(crate) fn write_holding(holding: &BTreeMap<String, HeldEntry>) -> msg::Holding {
    let write = |(bundle, held): (&String, &HeldEntry)| msg::HeldEntry {
        bundle: bundle.clone(),
        digest: digest_bytes(&held.digest),
        variant: optional_bytes(held.variant.as_ref()),
    };
    msg::Holding { entries: holding.iter().map(write).collect() }
}

pub(crate) fn read_holding(holding: msg::Holding) -> Result<BTreeMap<String, HeldEntry>, WireError> {
    at_most("holding.entries", holding.entries.len(), limits::BUNDLES_PER_CLUSTER_MAX)?;
    let mut entries = BTreeMap::new();
    for entry in holding.entries {
        check_full_bundle(&entry.bundle)?;
        let held = HeldEntry {
            digest: digest("holding.digest", &entry.digest)?,
            variant: optional_digest("holding.variant", &entry.variant)?,
        };
        if entries.insert(entry.bundle.clone(), held).is_some() {
            return Err(WireError::Duplicate { field: "holding.entries", name: entry.bundle });
        }
    }
    Ok(entries)
}

impl From<Refusal> for msg::Refused {
    fn from(refusal: Refusal) -> Self {
        Self { reason: write_refusal(refusal) }
    }
}

impl TryFrom<msg::Refused> for Refusal {
    type Error = WireError;

    fn try_from(refused: msg::Refused) -> Result<Self, WireError> {
        read_refusal(refused.reason)
    }
}
