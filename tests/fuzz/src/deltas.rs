//! Fuzzes a spoke's handling of deltas: the header, the variant, and bodies as zstd patches, also across reconnects.
//!
//! The input is a byte of flags, a header, a variant's settings, two versions of an object and a patch. Mutations would
//! not get past a digest, so the target computes the digests and roots as a hub does.

use anyhow::{Context as _, Result, anyhow, ensure};
use prost::Message as _;
use proto_model::assign::{Entry, RULES};
use proto_model::delta::{BodyPart, Delta, VariantPart};
use proto_model::variant::APPLY_RULES;
use proto_model::{Assignment, Digest, Fence, GroupKind, Object, Permit, Settings, Value, Variant};
use proto_wire::compress::{compress, decompress};
use proto_wire::sync as msg;
use serde_json::json;
use spoke_core::ledger::{self, Ledger};
use spoke_core::session::inbox::{Contents, Inbox};
use spoke_core::session::unpack::unpack;

use crate::fields;

/// Low enough for a short patch to exceed it.
const UNPACKED_BYTES_MAX: usize = 4 * 1024;

/// The stream breaks after the variant, or after the body.
const BREAK_AFTER_VARIANT: u8 = 1;
const BREAK_AFTER_BODY: u8 = 2;
/// The body arrives before the variant that names it.
const BODY_FIRST: u8 = 4;

pub(crate) fn header() -> Delta {
    let values = [("a", Value::Text("x".into())), ("n", Value::Number("1.10".into())), ("on", Value::Bool(true))];
    let permit = Permit {
        deletions: 5,
        protected: [GroupKind::of("v1", "Namespace")].into(),
        confirmed: true,
        ..Permit::default()
    };
    let variables = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let run = Assignment { variant: Digest::of(b"variant"), variables, permit: permit.clone(), rules: RULES };
    Delta {
        fence: Fence { hub_id: "hub".into(), epoch: 1, incarnation: 1, generation: 1 },
        fence_mac: vec![7; 4],
        base: Ledger::default().root(),
        root: Digest::of(b"root"),
        set: [("main/web".into(), Entry::Run(run)), ("main/old".into(), Entry::Remove(permit))].into(),
        forget: vec!["main/gone".into()],
    }
}

pub(crate) fn seeds() -> Result<Vec<Vec<u8>>> {
    let header = msg::Delta::from(&header()).encode_to_vec();
    let settings = json!({
        "namespace": "shop",
        "binds": {"a": {"identity": true}},
        "depends_on": [{"bundle": "main/db", "until": "healthy"}],
        "drift": "strict",
        "ignore": [{"kind": "Deployment", "fields": ["/spec/replicas"]}],
        "apply_rules": 2,
    });
    let object = |image: &str| {
        let spec = json!({"image": image, "replicas": 3, "ratio": 0.25, "args": ["é\n", null, true]});
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}).to_string()
    };
    let (settings, old, new) = (settings.to_string(), object("web:1"), object("web:2"));
    let patch = compress(&as_sent(new.as_bytes()).0, Some(&as_sent(old.as_bytes()).0))?;
    let seed =
        |flags: u8| fields::join([&[flags][..], &header, settings.as_bytes(), old.as_bytes(), new.as_bytes(), &patch]);
    Ok([0, BREAK_AFTER_VARIANT | BREAK_AFTER_BODY, BODY_FIRST].map(seed).into())
}

pub(crate) fn check(input: &[u8]) -> Result<bool> {
    let [flags, header, settings, old, new, patch] = fields::first(input);
    let (flags, old, new) = (flags.first().copied().unwrap_or(0), as_sent(old), as_sent(new));
    let unpacked = unpack(patch, &old.0, UNPACKED_BYTES_MAX).ok();
    ensure!(unpacked.as_ref().is_none_or(|bytes| bytes.len() <= UNPACKED_BYTES_MAX), "unpacked beyond the limit");
    ensure!(unpacked == decompress(patch, Some(&old.0), UNPACKED_BYTES_MAX).ok(), "hub and spoke unpack differently");

    let Some(header) = msg::Delta::decode(header).ok().and_then(|header| Delta::try_from(header).ok()) else {
        return Ok(false);
    };
    ensure!(Delta::try_from(msg::Delta::from(&header)).as_ref() == Ok(&header), "{header:?} does not round-trip");
    let mut spoke = Spoke::default();
    let is_opened = Inbox::open(header.clone(), &spoke.ledger, &spoke.contents).is_ok();
    ensure!(!is_opened || header.root == ledger::root(&header.set), "opened a delta with a wrong root");

    let Ok(settings) = serde_json::from_slice::<Settings>(settings) else { return Ok(false) };
    let runs = header.set.values().filter_map(|entry| if let Entry::Run(run) = entry { Some(run) } else { None });
    let rules: Vec<_> = runs.map(|run| run.rules).collect();
    if rules.is_empty() || header.fence.generation == u64::MAX {
        return Ok(false);
    }
    let is_supported = settings.apply_rules <= APPLY_RULES && rules.iter().all(|rules| RULES.supports(rules));
    for (step, (body, is_valid)) in (0..).zip([old, new]) {
        let fence = Fence { generation: header.fence.generation + step, ..header.fence.clone() };
        let variant = Variant { settings: settings.clone(), objects: vec![Digest::of(&body)] };
        let update = Update { header: Delta { fence, ..header.clone() }, variant, body };
        let outcome = spoke.receive(update, patch, flags)?;
        ensure!(outcome.is_ok() == (is_valid && is_supported), "a valid body: {is_valid}, but {outcome:?}");
        if outcome.is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The body that a hub sends for a manifest, and `true`. Other bytes are sent unchanged, and a spoke must refuse them.
fn as_sent(bytes: &[u8]) -> (Vec<u8>, bool) {
    let object = serde_json::from_slice(bytes).ok().and_then(|manifest| Object::new(&manifest).ok());
    object.map_or_else(|| (bytes.to_vec(), false), |object| (object.body.to_vec(), true))
}

struct Update {
    header: Delta,
    variant: Variant,
    body: Vec<u8>,
}

#[derive(Default)]
struct Spoke {
    ledger: Ledger,
    contents: Contents,
    /// The variant and body of the last update, which are the bases of the next.
    variant: Option<Vec<u8>>,
    body: Option<Vec<u8>>,
}

impl Spoke {
    /// The inner error is the spoke's Nack.
    fn receive(&mut self, mut update: Update, patch: &[u8], flags: u8) -> Result<Result<(), String>> {
        let (encoded, digest) = (update.variant.encode(), Digest::of(&update.body));
        for entry in update.header.set.values_mut() {
            if let Entry::Run(run) = entry {
                run.variant = Digest::of(&encoded);
            }
        }
        let header = Delta { base: self.ledger.root(), root: ledger::root(&update.header.set), ..update.header };
        let packed = |bytes: &[u8], base: &Option<Vec<u8>>| compress(bytes, base.as_deref()).map(Into::into);
        let variant = VariantPart {
            digest: Digest::of(&encoded),
            base: self.variant.as_deref().map(Digest::of),
            bytes: packed(&encoded, &self.variant)?,
        };
        let body =
            BodyPart { digest, base: self.body.as_deref().map(Digest::of), bytes: packed(&update.body, &self.body)? };
        let mut inbox = match self.assemble(&header, &variant, &body, flags) {
            Ok(inbox) => inbox,
            Err(nack) => return Ok(Err(nack)),
        };
        ensure!(inbox.is_complete(), "still missing {:?}", inbox.missing());

        // Whatever the fuzzer's patch does, it must not store other content under the body's digest.
        if let Ok(Some(mut patched)) = Inbox::open(header.clone(), &self.ledger, &self.contents)
            && patched.take_variant(&variant, &self.contents).is_ok()
            && patched.take_body(&BodyPart { bytes: patch.into(), ..body }, &self.contents).is_ok()
            && patched.is_complete()
        {
            inbox = patched;
        }
        let change = inbox.close(&self.ledger, &self.contents).map_err(|nack| anyhow!(nack))?;
        ensure!(change.ledger.entries == header.set && change.ledger.fence == header.fence, "the ledger differs");
        self.contents.extend(change.fresh);
        let running = header.set.iter().filter(|(_, entry)| ledger::variant(entry).is_some());
        ensure!(running.map(|(name, _)| name).eq(self.contents.keys()), "a bundle has no content");
        for content in self.contents.values() {
            let stored = content.body(&digest).context("a body is missing")?;
            ensure!(*content.variant() == update.variant && **stored == *update.body, "the content differs");
        }
        (self.ledger, self.variant, self.body) = (change.ledger, Some(encoded), Some(update.body));
        Ok(Ok(()))
    }

    /// Sends each part once, so that a part that is lost in a reconnect stays missing.
    fn assemble(&self, header: &Delta, variant: &VariantPart, body: &BodyPart, flags: u8) -> Result<Inbox, String> {
        let Self { ledger, contents, .. } = self;
        let is_new = |opened: Option<Inbox>| opened.ok_or_else(|| "a new delta is taken for the stored one".to_owned());
        let reconnect_if = |flag: u8, inbox: Inbox| match flags & flag {
            0 => Ok(inbox),
            _ => is_new(Inbox::resume(header.clone(), inbox.interrupt(contents), ledger, contents)?),
        };
        let mut inbox = is_new(Inbox::open(header.clone(), ledger, contents)?)?;
        if flags & BODY_FIRST != 0 {
            inbox.take_body(body, contents)?;
        }
        inbox.take_variant(variant, contents)?;
        inbox = reconnect_if(BREAK_AFTER_VARIANT, inbox)?;
        if flags & BODY_FIRST == 0 {
            inbox.take_body(body, contents)?;
        }
        reconnect_if(BREAK_AFTER_BODY, inbox)
    }
}
