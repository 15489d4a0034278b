//! The form at the end of every confirmation page, and how its command is sent.

use maud::{Markup, html};
use proto_model::{Digest, limits};
use proto_wire::control::ExecuteRequest;
use proto_wire::control::execute_request::Command;
use tonic::Status;

use crate::CSRF_FIELD;
use crate::client::{Client, Result};
use crate::location::Location;

/// `fields` come before the reason.
pub(super) fn with_reason(client: &Client, at: &Location, fields: Markup, button: Markup, cancel: &Location) -> Markup {
    html! {
        form.card.confirm method="post" action=(at.without_query()) {
            input type="hidden" name=(CSRF_FIELD) value=(client.session.csrf_token);
            input type="hidden" name="request" value=(client.request_id) data-keep;
            (fields)
            label.field {
                span { "Reason, for the audit log" }
                input #reason name="reason" value=(at.get("reason")) required maxlength=(limits::REASON_BYTES_MAX)
                    autocomplete="off";
            }
            (button)
            a.button href=(cancel) { "Cancel" }
        }
    }
}

/// A required field beside the reason.
pub(super) fn short_field(name: &str, label: &str, value: &str) -> Markup {
    html! {
        label.field.short {
            span { (label) }
            input name=(name) value=(value) required autocomplete="off" autocapitalize="off" spellcheck="false";
        }
    }
}

pub(super) async fn send(client: &Client, form: &Location, command: Command) -> Result<()> {
    if form.get("reason").is_empty() {
        return Err(Status::invalid_argument("Give a reason; it is recorded in the audit log."));
    }
    // A form that the user goes back to and changes is a new request.
    let request_id = match form.get("request") {
        "" => String::new(),
        id => Digest::of(format!("{id} {command:?}").as_bytes()).to_string(),
    };
    let request = ExecuteRequest { request_id, reason: form.get("reason").into(), command: Some(command) };
    client.execute(request).await.map(drop)
}
