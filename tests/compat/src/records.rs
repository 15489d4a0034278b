//! Single stored or transmitted records. Each must decode, encode to the same bytes, and keep its digest.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use hub_desired::desired::lock::Lock;
use hub_desired::removals::Identities;
use hub_desired::source::catalog::Catalog;
use hub_server::storage::defects::Defects;
use proto_model::replica_token::ReplicaToken;
use proto_model::token::JoinToken;
use proto_model::{Digest, Report, Variables, Variant};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use spoke_core::Now;
use spoke_core::ledger::hosts::RunRecord;
use spoke_core::ledger::inventory::Inventory;
use spoke_core::ledger::pack::Content;
use spoke_core::ledger::release::ReleaseRecord;
use spoke_core::ledger::{Ledger, receipts};
use spoke_core::status::local::{RequestEnvelope, ResponseEnvelope};
use tests_tools::sops;

const FILE: &str = "records.cbor.zst";

/// The format of a record. Inventories and packs carry the name of their bundle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Format {
    Ledger,
    Inventory(String),
    Pack(String),
    Report,
    Variant,
    Variables,
    Catalog,
    Defects,
    Identities,
    /// Only older fixtures have it. It is never stored, and replicas of two releases no longer exchange it.
    PlannerInputs,
    JoinToken,
    ReplicaToken,
    LockFile,
    /// A SOPS file as a Secret carries it to the spoke.
    EncryptedFile,
    AdminRequest,
    AdminResponse,
    HostRuns,
    Release,
    /// A spoke's record of what an earlier hub has given it to keep.
    Receipts,
}

/// The bytes of one record.
pub type Sample = (Format, Vec<u8>);

/// A file from the real `sops`, with every type of value and every optional field.
pub(crate) fn encrypted_file() -> Result<Sample> {
    let plain = "data: {a: b}\nlist: [1, 2.5, true, null, text]\n";
    let arguments = ["--mac-only-encrypted", "--encrypted-regex", "^data$"];
    let text = sops::encrypt("file.yaml", plain, &sops::AgeKey::generate()?.recipient, &arguments)?;
    let text = text.replace("    age:\n", "    pgp:\n        - enc: x\n    age:\n");
    let (_, file) = hub_desired::source::encrypted::read(text.as_bytes()).context("not encrypted")??;
    Ok((Format::EncryptedFile, serde_json::to_vec(&file)?))
}

/// Decodes and encodes a record. The digest is the one that hub and spoke must agree on, where there is one.
fn round_trip(format: &Format, bytes: &[u8]) -> Result<(Vec<u8>, Option<Digest>)> {
    fn json<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Vec<u8>> {
        Ok(serde_json::to_vec(&serde_json::from_slice::<T>(bytes)?)?)
    }
    Ok(match format {
        Format::Ledger => Ledger::decode(bytes).map(|ledger| (ledger.encode(), Some(ledger.root())))?,
        Format::Inventory(bundle) => (Inventory::decode(bytes, bundle)?.encode(bundle), None),
        Format::Pack(bundle) => {
            Content::decode(bytes, bundle).map(|pack| (pack.encode(bundle), Some(pack.digest())))?
        }
        Format::HostRuns => (RunRecord::decode(bytes, "main/tills", Now::default())?.encode(), None),
        Format::Release => (ReleaseRecord::decode(bytes).context("unreadable")?.encode(), None),
        Format::Receipts => (json::<receipts::Record>(bytes)?, None),
        Format::Report => (json::<Report>(bytes)?, Some(serde_json::from_slice::<Report>(bytes)?.digest())),
        Format::Variant => Variant::decode(bytes).map(|variant| (variant.encode(), Some(variant.digest())))?,
        Format::Variables => Variables::decode(bytes).map(|table| (table.encode(), Some(table.digest())))?,
        Format::Catalog => (Catalog::decode(bytes)?.encode(), None),
        Format::Defects => (json::<Defects>(bytes)?, None),
        Format::Identities => (Identities::decode(bytes).context("unreadable")?.encode(), None),
        Format::PlannerInputs => (bytes.to_vec(), None),
        Format::JoinToken => (JoinToken::parse(str::from_utf8(bytes)?)?.encode().into(), None),
        Format::ReplicaToken => (ReplicaToken::parse(str::from_utf8(bytes)?)?.encode().into(), None),
        Format::LockFile => {
            let text = Lock::read(bytes).map_err(|(line, message)| anyhow!("line {line}: {message}"))?.write();
            (text.split_inclusive('\n').filter(|line| !line.starts_with('#')).collect::<String>().into(), None)
        }
        Format::EncryptedFile => (json::<proto_sops::EncryptedFile>(bytes)?, None),
        Format::AdminRequest => (json::<RequestEnvelope>(bytes)?, None),
        Format::AdminResponse => (json::<ResponseEnvelope>(bytes)?, None),
    })
}

/// Writes the fixture: each sample as this checkout encodes it.
///
/// # Errors
/// A sample cannot be decoded.
pub fn record(folder: &Path, samples: Vec<Sample>) -> Result<()> {
    let mut records = Vec::new();
    for (format, bytes) in samples {
        let (bytes, digest) = round_trip(&format, &bytes).with_context(|| format!("{format:?}"))?;
        records.push((format, bytes, digest));
    }
    crate::save(&folder.join(FILE), &records)
}

/// Checks every record of the fixture.
///
/// # Errors
/// A record cannot be read, or gives other bytes or another digest.
pub fn check(folder: &Path) -> Result<()> {
    let records: Vec<(Format, Vec<u8>, Option<Digest>)> = crate::load(&folder.join(FILE))?;
    ensure!(!records.is_empty(), "{FILE} is empty");
    for (format, bytes, digest) in records {
        let released = format!("{format:?} {}", String::from_utf8_lossy(&bytes));
        let (bytes_now, digest_now) = round_trip(&format, &bytes).with_context(|| format!("cannot read {released}"))?;
        ensure!(bytes_now == bytes, "{released}\nis now written as {}", String::from_utf8_lossy(&bytes_now));
        ensure!(digest_now == digest, "{released} has a different digest now");
    }
    Ok(())
}
