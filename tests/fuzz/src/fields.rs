//! Splits a fuzzer's input into fields. Unlike a length prefix, a separator survives most mutations.

const SEPARATOR: &[u8] = b"\n~~\n";

pub(crate) fn join<T: AsRef<[u8]>>(fields: impl IntoIterator<Item = T>) -> Vec<u8> {
    fields.into_iter().map(|field| field.as_ref().to_vec()).collect::<Vec<_>>().join(SEPARATOR)
}

pub(crate) fn split(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(input);
    std::iter::from_fn(move || {
        let bytes = rest?;
        let end = bytes.windows(SEPARATOR.len()).position(|window| window == SEPARATOR);
        rest = end.map(|end| &bytes[end + SEPARATOR.len()..]);
        Some(&bytes[..end.unwrap_or(bytes.len())])
    })
}

/// Missing fields are empty.
pub(crate) fn first<const N: usize>(input: &[u8]) -> [&[u8]; N] {
    let mut fields = split(input);
    std::array::from_fn(|_| fields.next().unwrap_or_default())
}
