//! Signs webhooks as specified by Standard Webhooks.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

/// The specification's minimum.
const SECRET_BYTES_MIN: usize = 24;

/// Parses one secret per line. The error never quotes them.
pub(super) fn keys(secrets: &str) -> Result<Vec<hmac::Key>, String> {
    let key = |line: &str| {
        let secret = Zeroizing::new(STANDARD.decode(line.strip_prefix("whsec_")?).ok()?);
        (secret.len() >= SECRET_BYTES_MIN).then(|| hmac::Key::new(hmac::HMAC_SHA256, &secret))
    };
    let keys: Option<Vec<hmac::Key>> = secrets.split_whitespace().map(key).collect();
    keys.filter(|keys| !keys.is_empty())
        .ok_or_else(|| format!("each line must be `whsec_` followed by at least {SECRET_BYTES_MIN} bytes in base64"))
}

/// The value of `webhook-signature`: one signature for each key, so that a secret can be rotated.
pub(super) fn sign(keys: &[hmac::Key], id: &str, unix_secs: u64, body: &str) -> String {
    let content = format!("{id}.{unix_secs}.{body}");
    let signature = |key| format!("v1,{}", STANDARD.encode(hmac::sign(key, content.as_bytes())));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn matches_the_test_vector_of_the_specification() {
        let secret = ["whsec", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"].join("_");
        let both = keys(&format!("whsec_{}\n{secret}\n", "A".repeat(32))).unwrap();
        let header = sign(&both, "msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, r#"{"test": 2432232314}"#);
        assert_eq!(header.split(' ').nth(1), Some("v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="));
        assert!(["", "hunter2", "whsec_AAAA"].iter().all(|secret| keys(secret).is_err()));
    }
}
