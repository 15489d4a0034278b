//! Reads and writes the session cookie, and the cookie of a sign-in in progress.

use std::time::Duration;

use cookie::{Cookie, SameSite};
use http::{HeaderMap, HeaderValue, header};
use proto_model::limits;

use crate::site::Site;

const SESSION: &str = "session";
const SIGN_IN: &str = "sign-in";

pub(crate) struct Cookies {
    prefix: String,
    is_secure: bool,
}

impl Cookies {
    /// Browsers share cookies between the ports of a host. The hub's id in the name keeps hubs on one host apart, while
    /// the replicas of one hub share a session.
    pub(crate) fn new(site: &Site, hub_id: &str) -> Self {
        let scope = if site.is_https() { "__Host-" } else { "" };
        Self { prefix: format!("{scope}drover-{hub_id:.8}-"), is_secure: site.is_https() }
    }

    pub(crate) fn session(&self, request: &HeaderMap) -> Option<String> {
        self.get(request, SESSION)
    }

    pub(crate) fn set_session(&self, response: &mut HeaderMap, token: &str, lifetime: Duration) {
        self.set(response, SESSION, token, lifetime);
    }

    pub(crate) fn clear_session(&self, response: &mut HeaderMap) {
        self.set(response, SESSION, "", Duration::ZERO);
    }

    pub(crate) fn sign_in(&self, request: &HeaderMap) -> Option<String> {
        self.get(request, SIGN_IN)
    }

    pub(crate) fn set_sign_in(&self, response: &mut HeaderMap, value: &str) {
        self.set(response, SIGN_IN, value, Duration::from_secs(limits::SIGN_IN_SECS_MAX));
    }

    pub(crate) fn clear_sign_in(&self, response: &mut HeaderMap) {
        self.set(response, SIGN_IN, "", Duration::ZERO);
    }

    fn get(&self, request: &HeaderMap, name: &str) -> Option<String> {
        // Another program on this host may have set a cookie that is not ASCII.
        let lines = request.get_all(header::COOKIE).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let mut cookies = lines.flat_map(Cookie::split_parse).flatten();
        let cookie = cookies.find(|cookie| cookie.name().strip_prefix(&self.prefix) == Some(name));
        cookie.map(|cookie| cookie.value().to_owned())
    }

    fn set(&self, response: &mut HeaderMap, name: &str, value: &str, lifetime: Duration) {
        let cookie = Cookie::build((format!("{}{name}", self.prefix), value))
            .path("/")
            .http_only(true)
            .secure(self.is_secure)
            // `Strict` would withhold the cookie when the user follows a link here, or returns from the provider.
            .same_site(SameSite::Lax)
            .max_age(lifetime.try_into().unwrap_or_default());
        response.extend(HeaderValue::try_from(cookie.to_string()).map(|value| (header::SET_COOKIE, value)));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn each_hub_reads_its_own_session() {
        let site = Site::parse("https://hub.example").unwrap();
        let (cookies, mut response) = (Cookies::new(&site, "0123456789"), HeaderMap::new());
        cookies.set_session(&mut response, "token", Duration::from_secs(60));
        let pair = "__Host-drover-01234567-session=token";
        assert_eq!(response[header::SET_COOKIE], format!("{pair}; HttpOnly; SameSite=Lax; Secure; Path=/; Max-Age=60"));
        let line = HeaderValue::from_bytes(format!("other=ü; {pair}").as_bytes()).unwrap();
        let request = HeaderMap::from_iter([(header::COOKIE, line)]);
        assert_eq!(cookies.session(&request).as_deref(), Some("token"));
        assert_eq!(Cookies::new(&site, "9876543210").session(&request), None);
    }
}
