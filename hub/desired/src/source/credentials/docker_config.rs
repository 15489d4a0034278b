//! Finds a repository's login in a Docker config file. As for a kubelet, an entry's key may have a scheme, a path, and
//! `*` for a label of the host.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde_json::Value as Json;
use zeroize::Zeroizing;

use super::Login;
use crate::source::image::is_docker_hub;

/// The user with which Azure Container Registry takes an identity token as the password.
const ACR_TOKEN_USER: &str = "00000000-0000-0000-0000-000000000000";

/// The error continues a sentence that starts with the file's name, and never quotes the file.
pub(super) fn login(config: &[u8], repository: &str) -> Result<Login, String> {
    let config: Json = serde_json::from_slice(config)
        .map_err(|error| format!("is not valid JSON at line {}; correct it", error.line()))?;
    let (host, path) = split(repository);
    let entries = config["auths"].as_object().into_iter().flatten().map(|(key, entry)| (split(key), entry));
    let matching = entries.filter(|((pattern, prefix), _)| matches_host(pattern, host) && path.starts_with(prefix));
    let closest = matching.max_by_key(|((pattern, prefix), _)| (!pattern.contains('*'), prefix.len()));
    let (_, entry) = closest.ok_or_else(|| format!("has no entry for {repository} under `auths`; add one"))?;
    entry_login(entry)
        .ok_or_else(|| format!("has no user and password for {host}; add them, because credential helpers are not run"))
}

/// The host and the path's segments, without the API version that ends keys such as `https://index.docker.io/v1/`.
fn split(name: &str) -> (&str, Vec<&str>) {
    let mut segments = name.split_once("://").map_or(name, |(_, rest)| rest).split('/');
    let host = segments.next().unwrap_or_default();
    let path: Vec<&str> = segments.filter(|segment| !segment.is_empty()).collect();
    (host.strip_suffix(":443").unwrap_or(host), if matches!(path[..], ["v1" | "v2"]) { Vec::new() } else { path })
}

fn matches_host(pattern: &str, host: &str) -> bool {
    let (wanted, labels) = (pattern.split('.'), host.split('.'));
    let is_match = wanted.clone().count() == labels.clone().count()
        && wanted.zip(labels).all(|(wanted, label)| wanted == "*" || wanted.eq_ignore_ascii_case(label));
    is_match || (is_docker_hub(pattern) && is_docker_hub(host))
}

fn entry_login(entry: &Json) -> Option<Login> {
    let field = |name: &str| entry[name].as_str().filter(|text| !text.is_empty());
    if let Some(token) = field("registrytoken") {
        return Some(Login::Bearer(Zeroizing::new(token.to_owned())));
    }
    let pair = Zeroizing::new(match field("auth") {
        Some(auth) => String::from_utf8(STANDARD_NO_PAD.decode(auth.replace(['=', '\r', '\n'], "")).ok()?).ok()?,
        None => format!("{}:{}", field("username")?, field("password").unwrap_or_default()),
    });
    let (user, password) = pair.split_once(':')?;
    let password = field("identitytoken").filter(|_| user == ACR_TOKEN_USER).unwrap_or(password);
    (!password.is_empty()).then(|| Login::Basic { user: user.into(), password: Zeroizing::new(password.into()) })
}
