//! Tests against doubles of other vendors' services. Each double has the behaviour that sets its service apart.

mod credential_plugins;
mod id_tokens;
mod notifications;
mod registry_lists;
mod registry_logins;
mod sign_in;

use serde_json::Value as Json;
use tests_wire::registry::Answer;

fn ok(body: &Json) -> Answer {
    (200, "content-type: application/json\r\n".into(), body.to_string())
}

fn status(code: u16) -> Answer {
    (code, String::new(), String::new())
}

fn with_header((code, headers, body): Answer, header: &str) -> Answer {
    (code, format!("{headers}{header}\r\n"), body)
}
