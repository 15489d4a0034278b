//! The security and cache headers of every response.

use http::{HeaderMap, HeaderName, HeaderValue};

use crate::site::Site;

/// Ends with `form-action`, so that a page can append another target for its form.
pub(crate) const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' data:; font-src 'self'; connect-src 'self'; manifest-src 'self'; base-uri 'none'; \
    frame-ancestors 'none'; form-action 'self'";

const DEFAULTS: [(&str, &str); 7] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    // With `no-referrer`, browsers would post forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Adds the headers that the handler has not set.
pub(crate) fn add_defaults(site: &Site, headers: &mut HeaderMap) {
    // HSTS covers all ports of a host, so on localhost it would break other programs.
    let hsts = (site.is_https() && !site.is_loopback()).then_some(("strict-transport-security", "max-age=31536000"));
    for (name, value) in DEFAULTS.into_iter().chain(hsts) {
        headers.entry(HeaderName::from_static(name)).or_insert(HeaderValue::from_static(value));
    }
}
