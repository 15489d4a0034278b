//! Continues a variant or body on a new stream, after the last chunk that reached the spoke.
//!
//! Without this, a part that takes longer to transfer than a connection lasts would never arrive.

use proto_model::Digest;
use proto_model::resume::PartialPart;

use crate::Encoded;
use crate::sync::HubMessage;
use crate::sync::hub_message::Kind;

/// Leaves out the start of `part` if the spoke has exactly those bytes. The spoke can use them only once, so a match
/// consumes `partial`.
#[must_use]
pub fn skip_received(part: Encoded<HubMessage>, partial: &mut Option<Box<PartialPart>>) -> Encoded<HubMessage> {
    let blob = part.blob_data();
    let matches = |partial: &mut Box<PartialPart>| {
        let start = usize::try_from(partial.length).ok().and_then(|length| blob.get(..length));
        part_digest(blob) == Some(partial.digest) && start.is_some_and(|start| Digest::of(start) == partial.checksum)
    };
    match partial.take_if(matches) {
        Some(partial) => part.skip(partial.length as usize, |chunk| HubMessage { kind: Some(Kind::Continued(chunk)) }),
        None => part,
    }
}

pub(crate) fn describe(start: &[u8]) -> Option<PartialPart> {
    Some(PartialPart { digest: part_digest(start)?, length: start.len() as u64, checksum: Digest::of(start) })
}

/// An encoded `VariantPart` or `BodyPart` starts with the tag, length and bytes of its digest.
fn part_digest(blob: &[u8]) -> Option<Digest> {
    Digest::try_from(blob.get(2..34)?).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::delta::{BodyPart, ToSpoke};
    use proto_model::limits;

    use super::*;
    use crate::to_spoke::{FromHub, Reader, encode_shared};

    const CHUNKS: usize = 10;

    fn body(name: &str, fill: u8) -> ToSpoke {
        let bytes = (0..(CHUNKS - 1) * limits::SYNC_CHUNK_BYTES_MAX).map(|at| (at % 251) as u8 ^ fill).collect();
        ToSpoke::Body(BodyPart { digest: Digest::of(name.as_bytes()), base: None, bytes })
    }

    /// Opens a stream that delivers at most `chunks` messages of `part`, and returns the result of each.
    fn connect(reader: &mut Reader, part: &ToSpoke, chunks: usize) -> Vec<Option<FromHub>> {
        let mut partial = reader.restart().map(Box::new);
        let rest = skip_received(encode_shared(part).unwrap(), &mut partial);
        rest.messages().take(chunks).map(|message| reader.accept(message).unwrap()).collect()
    }

    #[test]
    fn each_chunk_is_sent_once_across_disconnects() {
        let (mut reader, part) = (Reader::default(), body("a", 0));
        let results = [3, 0, 1, 4, CHUNKS].map(|chunks| connect(&mut reader, &part, chunks)).concat();
        assert_eq!(results.len(), CHUNKS);
        assert_eq!(results.last(), Some(&Some(FromHub::Payload(part))));
        assert_eq!(reader.restart(), None);
    }

    #[test]
    fn another_part_or_encoding_is_sent_whole() {
        for other in [body("b", 0), body("a", 1)] {
            let mut reader = Reader::default();
            connect(&mut reader, &body("a", 0), 3);
            let results = connect(&mut reader, &other, CHUNKS);
            assert_eq!(results.len(), CHUNKS);
            assert_eq!(results.last(), Some(&Some(FromHub::Payload(other))));
            assert_eq!(connect(&mut reader, &body("a", 0), CHUNKS).len(), CHUNKS - 3, "the first part is still kept");
        }
    }

    #[test]
    fn length_beyond_the_part_is_ignored() {
        let part = encode_shared(&body("a", 0)).unwrap();
        let mut partial = Some(Box::new(PartialPart { length: u64::MAX, ..describe(part.blob_data()).unwrap() }));
        assert_eq!(skip_received(part, &mut partial).messages().count(), CHUNKS);
    }

    #[test]
    fn continuation_without_a_start_is_an_error() {
        let part = encode_shared(&body("a", 0)).unwrap();
        let mut partial = describe(&part.blob_data()[..100]).map(Box::new);
        let first = skip_received(part, &mut partial).messages().next().unwrap();
        assert_eq!(partial, None);
        assert!(Reader::default().accept(first).is_err());
    }
}
