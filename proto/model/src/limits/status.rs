//! Limits of the status API.

pub const PAGE_ITEMS_DEFAULT: usize = 100;
pub const PAGE_ITEMS_MAX: usize = 1_000;
/// The encoded items of one page. Leaves room below 1 MiB for the rest of the response.
pub const PAGE_BYTES_MAX: usize = 768 * 1024;
