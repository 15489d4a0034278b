//! Encodes and signs a commit.

use gix::ObjectId;

use super::protocol::Job;
use super::signing::SigningKey;

const AUTHOR_NAME: &str = "Drover";
const AUTHOR_EMAIL: &str = "drover@localhost";

/// `now` is in Unix seconds.
pub(super) fn encode(
    job: &Job,
    tree: ObjectId,
    parents: &[ObjectId],
    message: &str,
    key: Option<&SigningKey>,
    now: i64,
) -> Result<Vec<u8>, String> {
    let name = job.author_name.as_deref().unwrap_or(AUTHOR_NAME).trim();
    let email = job.author_email.as_deref().unwrap_or(AUTHOR_EMAIL).trim();
    if [name, email].iter().any(|text| text.is_empty() || text.contains(|c: char| c.is_control() || "<>".contains(c))) {
        return Err("the author's name or email is empty, or has angle brackets or control characters: correct \
                    `git.author`"
            .to_owned());
    }
    let parents: String = parents.iter().map(|parent| format!("parent {parent}\n")).collect();
    let identity = format!("{name} <{email}> {now} +0000");
    let headers = format!("tree {tree}\n{parents}author {identity}\ncommitter {identity}\n");
    let unsigned = format!("{headers}\n{message}");
    let Some(key) = key else { return Ok(unsigned.into_bytes()) };
    let signature = key.sign(unsigned.as_bytes())?.trim_end().replace('\n', "\n ");
    Ok(format!("{headers}gpgsig {signature}\n\n{message}").into_bytes())
}
