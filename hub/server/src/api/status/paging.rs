//! Cuts a sorted list into pages.

use hub_views::status::page_token;
use prost::Message;
use proto_model::Digest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Status;

use crate::api::invalid::invalid_field;
use crate::limits;

/// One requested page of a list that is sorted by `K`.
pub(super) struct Page<K> {
    size: usize,
    query: String,
    /// The key of the last item of the previous page.
    pub(super) after: Option<K>,
}

impl<K: Serialize + DeserializeOwned> Page<K> {
    /// `query` is the request with its page size and token cleared.
    pub(super) fn new(page_size: i32, token: &str, query: &impl Message) -> Result<Self, Status> {
        let size = match usize::try_from(page_size) {
            Ok(0) => limits::PAGE_ITEMS_DEFAULT,
            Ok(size) => size.min(limits::PAGE_ITEMS_MAX),
            Err(_) => {
                return Err(invalid_field("page_size", format!("page_size is {page_size}; it must not be negative")));
            }
        };
        let query = Digest::of(&query.encode_to_vec()).short();
        let after = (!token.is_empty()).then(|| page_token::decode(&query, token)).transpose();
        let after = after.map_err(|error| invalid_field("page_token", error.to_string()))?;
        Ok(Self { size, query, after })
    }

    /// Takes one page from the items that follow [`Self::after`], and returns it with the token of the next page.
    pub(super) fn fill<T: Message>(&self, items: impl IntoIterator<Item = (K, T)>) -> (Vec<T>, String) {
        let (mut page, mut bytes, mut last) = (Vec::new(), 0, None);
        for (key, item) in items {
            bytes += item.encoded_len();
            if page.len() == self.size || (bytes > limits::PAGE_BYTES_MAX && !page.is_empty()) {
                return (page, page_token::encode(&self.query, &last));
            }
            page.push(item);
            last = Some(key);
        }
        (page, String::new())
    }
}

impl Page<String> {
    /// Like [`Self::fill`], from a complete list in any order.
    pub(super) fn fill_by_name<T: Message>(&self, mut items: Vec<T>, name: fn(&T) -> &String) -> (Vec<T>, String) {
        items.retain(|item| Some(name(item)) > self.after.as_ref());
        items.sort_by(|a, b| name(a).cmp(name(b)));
        self.fill(items.into_iter().map(|item| (name(&item).clone(), item)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn page(size: i32, token: &str, query: &str, item_bytes: usize) -> Result<(usize, String), Status> {
        let page = Page::<u32>::new(size, token, &query.to_owned())?;
        let keys = (0..2_500).filter(|key| Some(*key) > page.after);
        let (items, next) = page.fill(keys.map(|key| (key, "x".repeat(item_bytes))));
        Ok((items.len(), next))
    }

    #[test]
    fn pages_cover_every_item_once_within_the_limits() {
        assert_eq!(page(0, "", "q", 1).unwrap().0, limits::PAGE_ITEMS_DEFAULT);
        assert_eq!(page(0, "", "q", limits::PAGE_BYTES_MAX / 3).unwrap().0, 2);
        let (first, token) = page(i32::MAX, "", "q", 1).unwrap();
        let (second, token) = page(1_000, &token, "q", 1).unwrap();
        assert_eq!((first, second, page(500, &token, "q", 1).unwrap()), (1_000, 1_000, (500, String::new())));
    }

    #[test]
    fn rejects_invalid_sizes_and_tokens() {
        let token = page(1, "", "q", 1).unwrap().1;
        for (size, token, cause) in [(-1, "", "negative"), (0, "??", "not a token"), (0, &*token, "other parameters")] {
            let error = page(size, token, "other", 1).unwrap_err();
            assert!(error.code() == tonic::Code::InvalidArgument && error.message().contains(cause), "{error}");
        }
    }
}
