//! Splits large payloads into chunks that share one allocation, and reassembles them within a size limit.
//!
//! No message on a sync stream may exceed 4 KiB, because a stream keeps a buffer as large as the largest message ever
//! sent on it.

use bytes::{Bytes, BytesMut};
use proto_model::limits;

use crate::sync::Chunk;

/// An encoded payload. Clones share the bytes, so many streams can send the same payload cheaply.
#[derive(Clone, Debug)]
pub struct Encoded<M>(Form<M>);

#[derive(Clone, Debug)]
enum Form<M> {
    Single(M),
    /// `first` wraps the next chunk, and `wrap` those after it.
    Blob {
        first: fn(Chunk) -> M,
        wrap: fn(Chunk) -> M,
        bytes: Bytes,
    },
}

impl<M> Encoded<M> {
    pub(crate) fn single(message: M) -> Self {
        Self(Form::Single(message))
    }

    pub(crate) fn blob(wrap: fn(Chunk) -> M, bytes: Bytes) -> Self {
        Self(Form::Blob { first: wrap, wrap, bytes })
    }

    /// Leaves out the first `length` bytes of a blob, and wraps the chunk after them with `first`.
    pub(crate) fn skip(self, length: usize, first: fn(Chunk) -> M) -> Self {
        match self.0 {
            Form::Blob { wrap, bytes, .. } => {
                Self(Form::Blob { first, wrap, bytes: bytes.slice(length.min(bytes.len())..) })
            }
            single => Self(single),
        }
    }

    /// Yields the messages lazily, in sending order.
    #[must_use]
    pub fn messages(&self) -> Messages<M>
    where
        M: Clone,
    {
        Messages(Some(self.0.clone()))
    }

    /// The size of the blob without chunk overhead; 0 for a payload that is a single message.
    #[must_use]
    pub fn blob_bytes(&self) -> usize {
        self.blob_data().len()
    }

    pub(crate) fn blob_data(&self) -> &[u8] {
        match &self.0 {
            Form::Single(_) => &[],
            Form::Blob { bytes, .. } => bytes,
        }
    }
}

/// The messages of one [`Encoded`] that have not been sent yet.
#[derive(Clone, Debug)]
pub struct Messages<M>(Option<Form<M>>);

impl<M> Iterator for Messages<M> {
    type Item = M;

    fn next(&mut self) -> Option<M> {
        match self.0.take()? {
            Form::Single(message) => Some(message),
            Form::Blob { first, wrap, mut bytes } => {
                let data = bytes.split_to(bytes.len().min(limits::SYNC_CHUNK_BYTES_MAX));
                let last = bytes.is_empty();
                if !last {
                    self.0 = Some(Form::Blob { first: wrap, wrap, bytes });
                }
                Some(first(Chunk { data, last }))
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    #[error("another message arrived before the last chunk of a blob")]
    Interleaved,
    #[error("chunked message exceeds the limit of {0} bytes")]
    TooLarge(usize),
    /// Rejected because a peer could send such chunks forever without reaching the size limit.
    #[error("received an empty chunk that is not the last of its blob")]
    Empty,
}

/// Reassembles blobs from chunks. `K` is the kind of blob. Each direction of a stream has its own assembler.
#[derive(Debug)]
pub struct Assembler<K> {
    incomplete: Option<(K, BytesMut)>,
}

impl<K> Default for Assembler<K> {
    fn default() -> Self {
        Self { incomplete: None }
    }
}

impl<K: Copy + PartialEq> Assembler<K> {
    /// Adds a chunk, and returns the blob once its last chunk has arrived. An error discards the partial blob.
    pub fn push(&mut self, kind: K, chunk: Chunk, bytes_max: usize) -> Result<Option<Bytes>, ChunkError> {
        let partial = self.incomplete.take();
        if partial.as_ref().is_some_and(|(partial, _)| *partial != kind) {
            return Err(ChunkError::Interleaved);
        }
        let length = partial.as_ref().map_or(0, |(_, bytes)| bytes.len());
        if chunk.data.len() > bytes_max.saturating_sub(length) {
            return Err(ChunkError::TooLarge(bytes_max));
        }
        if chunk.data.is_empty() && !chunk.last {
            return Err(ChunkError::Empty);
        }
        let mut bytes = match partial {
            None if chunk.last => return Ok(Some(chunk.data)),
            None => BytesMut::new(),
            Some((_, bytes)) => bytes,
        };
        bytes.extend_from_slice(&chunk.data);
        if chunk.last {
            return Ok(Some(bytes.freeze()));
        }
        self.incomplete = Some((kind, bytes));
        Ok(None)
    }

    /// Removes the blob whose last chunk has not arrived.
    pub(crate) fn take_incomplete(&mut self) -> Option<(K, BytesMut)> {
        self.incomplete.take()
    }

    /// Makes the next chunk continue a blob from [`Self::take_incomplete`].
    pub(crate) fn continue_blob(&mut self, kind: K, start: BytesMut) -> Result<(), ChunkError> {
        self.expect_idle()?;
        self.incomplete = Some((kind, start));
        Ok(())
    }

    /// Call this before handling a message that is not a chunk. Fails, and discards the blob, if one is incomplete.
    pub fn expect_idle(&mut self) -> Result<(), ChunkError> {
        if self.incomplete.take().is_some() { Err(ChunkError::Interleaved) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(data: &'static [u8], last: bool) -> Chunk {
        Chunk { data: Bytes::from_static(data), last }
    }

    #[test]
    fn chunks_share_one_allocation() {
        let bytes = Bytes::from(vec![7; 3 * limits::SYNC_CHUNK_BYTES_MAX + 1]);
        let encoded = Encoded::blob(|chunk| chunk, bytes.clone());
        let chunks: Vec<Chunk> = encoded.messages().collect();
        assert_eq!(chunks.len(), 4);
        for (n, chunk) in chunks.iter().enumerate() {
            let from = n * limits::SYNC_CHUNK_BYTES_MAX;
            assert_eq!(chunk.data.as_ptr(), bytes[from..].as_ptr());
            assert_eq!(chunk.last, n == 3);
        }
    }

    #[test]
    fn empty_blob_is_one_empty_chunk() {
        let chunks: Vec<Chunk> = Encoded::blob(|chunk| chunk, Bytes::new()).messages().collect();
        assert_eq!(chunks, [chunk(b"", true)]);
        assert_eq!(Assembler::default().push(1, chunk(b"", true), 9), Ok(Some(Bytes::new())));
    }

    #[test]
    fn reassembles_chunks_within_the_limit() {
        let mut assembler = Assembler::default();
        assert_eq!(assembler.push(1, chunk(b"ab", false), 4), Ok(None));
        assert_eq!(assembler.push(1, chunk(b"cd", true), 4), Ok(Some(Bytes::from_static(b"abcd"))));
        assert_eq!(assembler.push(1, chunk(b"ab", false), 4), Ok(None));
        assert_eq!(assembler.push(1, chunk(b"cde", true), 4), Err(ChunkError::TooLarge(4)));
        assert_eq!(assembler.push(1, chunk(b"", false), 4), Err(ChunkError::Empty));
    }

    #[test]
    fn rejects_interleaving_and_discards_partial_blob() {
        let mut assembler = Assembler::default();
        assert_eq!(assembler.push(1, chunk(b"ab", false), 9), Ok(None));
        assert_eq!(assembler.push(2, chunk(b"x", true), 9), Err(ChunkError::Interleaved));
        assert_eq!(assembler.push(1, chunk(b"ab", false), 9), Ok(None));
        assert_eq!(assembler.expect_idle(), Err(ChunkError::Interleaved));
        assert_eq!(assembler.expect_idle(), Ok(()));
    }
}
