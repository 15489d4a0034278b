//! Sends a real hub's messages to Teams, Google Chat and GitLab.

use anyhow::{Result, ensure};
use tests_wire::hub::{DECLARATIONS, Hub};
use tests_wire::receiver::{OK, Receiver, Reply};

use crate::notifications::{credentials, document};

#[test]
#[ignore = "slow end-to-end test"]
fn each_service_gets_the_body_that_it_documents() -> Result<()> {
    // A workflow accepts any body, and then posts the card of each attachment.
    let teams = Receiver::start(|_| Reply::Status(202, "", ""))?;
    let google = Receiver::start(|request| match request.json.as_object() {
        Some(fields) if fields.keys().eq(["text"]) && request.parameters("token") == ["hunter2="] => OK,
        _ => Reply::Status(400, "", r#"{"error": {"status": "INVALID_ARGUMENT"}}"#),
    })?;
    let gitlab = Receiver::start(|_| Reply::Status(201, "", "{}"))?;
    let dir = credentials(&[
        ("teams/address", &(teams.url() + "/workflows/1/triggers/manual/paths/invoke?sig=hunter2")),
        ("google/address", &(google.url() + "/v1/spaces/A/messages?key=k&token=hunter2%3D")),
        ("gitlab/token", "hunter2\n\n# expires in May\n"),
    ])?;
    let forge = format!("gitlab, address: '{}', repository: acme/fleet", gitlab.url());
    let receivers = [("teams", "teams"), ("google", "googleChat"), ("gitlab", &forge)].map(|(name, kind)| {
        document("Receiver", name, &format!("type: {kind}, credentials: {name}"))
            + &document("Notification", name, &format!("receiver: {name}"))
    });
    let declarations = DECLARATIONS.to_owned() + &receivers.concat();
    let files = [("drover.yaml", &*declarations), ("web/<users/all>.yaml", "kind: [")];
    let hub = Hub::start_with_args(&files, &["--credentials-dir", &dir.path().to_string_lossy()])?;

    let message = teams.wait("has errors", |_| true)?.remove(0).json;
    let (attachment, card) = (&message["attachments"][0], &message["attachments"][0]["content"]);
    ensure!(message["type"] == "message" && attachment["contentType"] == "application/vnd.microsoft.card.adaptive");
    let run = &card["body"][0]["inlines"][0];
    ensure!(card["type"] == "AdaptiveCard" && run["type"] == "TextRun", "{card}");
    ensure!(run["text"].as_str().is_some_and(|text| text.contains("web/<users/all>.yaml")), "{card}");
    let message = google.wait("has errors", |_| true)?.remove(0);
    ensure!(message.status == 200 && message.body.contains("web/‹users/all›.yaml"), "{message:?}");
    for status in gitlab.wait("", |request| request.json["state"] == "failed")? {
        ensure!(status.json["ref"] == "main" && status.header("authorization") == "Bearer hunter2", "{status:?}");
    }
    ensure!(!hub.fleet.hub_log().contains("hunter2"));
    Ok(())
}
