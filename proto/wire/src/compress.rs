//! Compresses with zstd, using the previous version of the content as a prefix if both sides have it.
//!
//! [`decompress`] does not verify its output; the caller must check the digest.

use std::io::{self, Read as _, Write as _};

use zstd::stream::{raw, read, write};

// Higher levels cost the hub more CPU time than the bytes they save on manifests are worth.
const LEVEL: i32 = 6;
// The largest window that the decoder accepts: 2^24 bytes, or 16 MiB. This bounds the memory that a malicious frame can
// allocate.
const WINDOW_LOG_MAX: u32 = 24;
const WINDOW_LOG_MIN: u32 = 10;
// Log2 of the hash table size that zstd chooses by default for inputs of our size.
const HASH_LOG_DEFAULT: u32 = 17;

#[derive(Debug, thiserror::Error)]
pub enum DecompressError {
    #[error("decompressed data exceeds the limit of {0} bytes")]
    TooLarge(usize),
    #[error("data is not valid zstd, or was compressed against a different base")]
    Corrupt(#[source] io::Error),
}

/// Compresses `bytes`. `prefix` is an older version of the content, which the receiver must also have.
pub fn compress(bytes: &[u8], prefix: Option<&[u8]>) -> io::Result<Vec<u8>> {
    let prefix = prefix.unwrap_or_default();
    let mut encoder =
        if prefix.is_empty() { raw::Encoder::new(LEVEL)? } else { raw::Encoder::with_ref_prefix(LEVEL, prefix)? };
    // The window must reach back to the start of the prefix.
    let size_log = (prefix.len() + bytes.len()).max(1).ilog2() + 1;
    encoder.set_parameter(raw::CParameter::WindowLog(size_log.clamp(WINDOW_LOG_MIN, WINDOW_LOG_MAX)))?;
    // zstd indexes only the end of a prefix, eight bytes per hash table slot, so a large prefix needs a larger table.
    if size_log > HASH_LOG_DEFAULT + 3 {
        encoder.set_parameter(raw::CParameter::HashLog(size_log.min(WINDOW_LOG_MAX) - 2))?;
    }
    // In repetitive text the normal search ends at the nearest short matches, and never finds the old version.
    encoder.set_parameter(raw::CParameter::EnableLongDistanceMatching(!prefix.is_empty()))?;
    encoder.set_pledged_src_size(Some(bytes.len() as u64))?;
    let mut out = write::Encoder::with_encoder(Vec::with_capacity(bytes.len() / 4), encoder);
    out.write_all(bytes)?;
    out.finish()
}

/// Reverses [`compress`], given the same prefix. Fails if the output would exceed `bytes_max`.
pub fn decompress(data: &[u8], prefix: Option<&[u8]>, bytes_max: usize) -> Result<Vec<u8>, DecompressError> {
    let decoder = read::Decoder::with_ref_prefix(data, prefix.unwrap_or_default());
    let mut decoder = decoder.map_err(DecompressError::Corrupt)?.single_frame();
    decoder.window_log_max(WINDOW_LOG_MAX).map_err(DecompressError::Corrupt)?;
    let mut out = Vec::new();
    decoder.take(bytes_max as u64 + 1).read_to_end(&mut out).map_err(DecompressError::Corrupt)?;
    if out.len() > bytes_max { Err(DecompressError::TooLarge(bytes_max)) } else { Ok(out) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn prefix_shrinks_a_small_change() {
        let old: Vec<u8> = (0..4000_u32).flat_map(|n| n.wrapping_mul(2_654_435_761).to_be_bytes()).collect();
        let mut new = old.clone();
        new[7000] ^= 1;
        let without_prefix = compress(&new, None).unwrap();
        let with_prefix = compress(&new, Some(&old)).unwrap();
        assert!(
            with_prefix.len() * 20 < without_prefix.len(),
            "{} against {}",
            with_prefix.len(),
            without_prefix.len()
        );
        assert_eq!(decompress(&with_prefix, Some(&old), new.len()).unwrap(), new);
        assert_eq!(decompress(&without_prefix, None, new.len()).unwrap(), new);
    }

    #[test]
    fn small_change_in_repetitive_text_stays_small() {
        let mut state = 1_u64;
        let mut line = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            format!(r#"{{"name":"setting-{}","type":"string","value":{}}},"#, (state >> 33) % 50, (state >> 50) % 9)
        };
        for lines in [2_000, 30_000] {
            let old: String = (0..lines).map(|_| line()).collect();
            for at in [10, old.len() / 2, old.len() - 50] {
                let mut new = old.clone();
                new.replace_range(at..at + 3, "a new value");
                let patch = compress(new.as_bytes(), Some(old.as_bytes())).unwrap();
                assert!(patch.len() < 300, "{} bytes for a change at {at} of {}", patch.len(), old.len());
                assert_eq!(decompress(&patch, Some(old.as_bytes()), new.len()).unwrap(), new.as_bytes());
            }
        }
    }

    #[test]
    fn window_covers_a_large_prefix() {
        let old: Vec<u8> = (0..500_000_u32).flat_map(|n| n.wrapping_mul(2_654_435_761).to_be_bytes()).collect();
        let with_prefix = compress(&old, Some(&old)).unwrap();
        assert!(with_prefix.len() * 10 < old.len(), "{}", with_prefix.len());
        assert_eq!(decompress(&with_prefix, Some(&old), old.len()).unwrap(), old);
    }

    #[test]
    fn stops_decompression_bomb_at_the_limit() {
        let bomb = compress(&vec![0; 1 << 22], None).unwrap();
        assert!(matches!(decompress(&bomb, None, 1000), Err(DecompressError::TooLarge(1000))));
    }

    #[test]
    fn rejects_truncated_input() {
        let whole = compress(b"some text that is worth keeping", None).unwrap();
        assert!(decompress(&whole[..whole.len() - 3], None, 1000).is_err());
    }
}
