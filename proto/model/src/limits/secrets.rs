//! Limits of encrypted Secrets and their age keys.

/// Shared age keys that a spoke reports in its Hello. It decrypts with any number.
pub const SHARED_RECIPIENTS_MAX: usize = 16;
/// Length of a classic age public key. Post-quantum keys do not fit in a Hello.
pub const RECIPIENT_BYTES: usize = 62;
/// Recipients that `drover secret rekey` puts in one file. Each adds about 450 bytes to every Secret from that file.
pub const RECIPIENTS_PER_FILE_MAX: usize = 1_000;
/// Largest file of age keys.
pub const AGE_KEY_FILE_BYTES_MAX: u64 = 1024 * 1024;
/// How often a spoke reads its shared age keys again.
pub const AGE_KEY_RELOAD_SECS: u64 = 10;
/// Attempts to read the age keys from an unavailable API server before a spoke starts without them.
pub const AGE_KEY_START_ATTEMPTS_MAX: u32 = 5;

// The other fields of a Hello take less than half of a message.
const _: () = assert!((SHARED_RECIPIENTS_MAX + 1) * (RECIPIENT_BYTES + 4) <= super::SYNC_MESSAGE_BYTES_MAX / 2);
