//! Verifies SSH signatures made by Git with `gpg.format=ssh`.

use ssh_key::public::KeyData;
use ssh_key::{HashAlg, PublicKey, SshSig};

use crate::error::SignatureError;

/// The signature namespace that Git uses.
const NAMESPACE: &str = "git";

/// An allowed signer: an `allowed_signers` line or a bare public key.
#[derive(Debug)]
pub(super) struct Key {
    key: PublicKey,
    /// The key's `namespaces` option excludes Git.
    excludes_git: bool,
    /// Validity period, in Unix seconds.
    after: Option<i64>,
    before: Option<i64>,
}

impl Key {
    /// `KEYTYPE BASE64 [COMMENT]`, or `PRINCIPALS [OPTIONS] KEYTYPE BASE64 [COMMENT]`.
    pub(super) fn parse(line: &str) -> Result<Self, String> {
        let words = words(line);
        let start = words.iter().position(|word| is_key_type(word)).filter(|&start| start <= 2);
        let start = start.ok_or("expected an SSH public key, an allowed_signers line or an armored OpenPGP key")?;
        let text = words[start..].join(" ");
        let key = PublicKey::from_openssh(&text).map_err(|error| format!("invalid SSH public key: {error}"))?;
        let mut found = Self { key, excludes_git: false, after: None, before: None };
        if start == 2 {
            for option in split(&words[1], |c| c == ',') {
                found.option(&option)?;
            }
        }
        Ok(found)
    }

    fn option(&mut self, option: &str) -> Result<(), String> {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let value = value.trim_matches('"');
        match name.to_ascii_lowercase().as_str() {
            "namespaces" => {
                self.excludes_git = !value.split(',').any(|pattern| matches!(pattern.trim(), NAMESPACE | "*"));
            }
            "valid-after" => self.after = Some(time(name, value)?),
            "valid-before" => self.before = Some(time(name, value)?),
            _ => return Err(format!("option {name:?} is not supported: remove it")),
        }
        Ok(())
    }

    fn is_valid_at(&self, time: i64) -> bool {
        self.after.is_none_or(|after| after <= time) && self.before.is_none_or(|before| time < before)
    }
}

/// Checks that one of the keys signed `payload` and was valid at `time` (Unix seconds).
pub(super) fn verify(keys: &[Key], signature: &str, payload: &[u8], time: i64) -> Result<(), SignatureError> {
    let invalid = |error: ssh_key::Error| match error {
        ssh_key::Error::AlgorithmUnknown | ssh_key::Error::AlgorithmUnsupported { .. } => {
            SignatureError::Unsupported(error.to_string())
        }
        error => SignatureError::Invalid(error.to_string()),
    };
    let signature = SshSig::from_pem(signature.trim_end().as_bytes()).map_err(invalid)?;
    let signer: &KeyData = signature.public_key();
    let fingerprint = signer.fingerprint(HashAlg::Sha256).to_string();
    let mut matching = keys.iter().filter(|key| key.key.key_data() == signer && !key.excludes_git).peekable();
    let Some(first) = matching.peek() else { return Err(SignatureError::UnknownKey(fingerprint)) };
    first.key.verify(NAMESPACE, payload, &signature).map_err(invalid)?;
    if matching.any(|key| key.is_valid_at(time)) { Ok(()) } else { Err(SignatureError::Expired(fingerprint)) }
}

fn is_key_type(word: &str) -> bool {
    ["ssh-", "ecdsa-sha2-", "sk-ssh-", "sk-ecdsa-"].iter().any(|begin| word.starts_with(begin))
}

/// Splits at whitespace outside quotes.
fn words(line: &str) -> Vec<String> {
    split(line, |c| c.is_whitespace())
}

fn split(text: &str, at: impl Fn(char) -> bool) -> Vec<String> {
    let (mut parts, mut quoted) = (vec![String::new()], false);
    for c in text.chars() {
        quoted ^= c == '"';
        match parts.last_mut() {
            Some(part) if quoted || !at(c) => part.push(c),
            _ => parts.push(String::new()),
        }
    }
    parts.retain(|part| !part.is_empty());
    parts
}

/// Parses `YYYYMMDD[HHMM[SS]][Z]` into Unix seconds. Always UTC, because the hub has no time zone.
fn time(name: &str, text: &str) -> Result<i64, String> {
    let invalid = || format!("{name}: invalid time {text:?}: use YYYYMMDD or YYYYMMDDHHMMSS");
    let digits = text.trim_end_matches('Z');
    if !matches!(digits.len(), 8 | 12 | 14) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid());
    }
    let padded = format!("{digits:0<14}+0000");
    let parsed = jiff::Timestamp::strptime("%Y%m%d%H%M%S%z", padded);
    parsed.map(jiff::Timestamp::as_second).map_err(|_| invalid())
}
