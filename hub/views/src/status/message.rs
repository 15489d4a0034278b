//! A message for people, and its parts.
//!
//! | label | cause | place | details |
//! |---|---|---|---|
//! | `main/web: ` | `cannot pull image web:typo` | ` (berlin)` | `; rolled back; push a fix or run …` |
//!
//! **Invariant:** the suggested command comes from the hub's own advice, never from the text of a user or a cluster.

use std::fmt;
use std::ops::Deref;

use proto_model::printable::truncate;

/// It is stored as its text, because the index builds one for each waiting deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Message {
    text: String,
    label_end: usize,
    cause_end: usize,
    place_end: usize,
    command: String,
}

impl Message {
    /// Takes any text.
    pub fn new(cause: impl Into<String>) -> Self {
        let text = cause.into();
        Self { cause_end: text.len(), place_end: text.len(), text, ..Self::default() }
    }

    pub(crate) fn at(cause: &str, place: &str) -> Self {
        Self { cause_end: cause.len(), ..Self::new(format!("{cause} ({place})")) }
    }

    /// Takes the hub's own words: a cause, and then advice after a semicolon.
    pub(crate) fn advising(text: impl Into<String>) -> Self {
        let text = text.into();
        let end = text.find(';').unwrap_or(text.len());
        Self { label_end: 0, cause_end: end, place_end: end, command: first_command(&text), text }
    }

    /// Appends any text.
    pub(crate) fn detail(mut self, text: &str) -> Self {
        if !text.is_empty() {
            self.text.extend(["; ", text]);
        }
        self
    }

    /// Appends the hub's own words, and suggests their first command unless there is one already.
    pub(crate) fn advise(self, advice: &str) -> Self {
        self.and(&Self::advising(advice))
    }

    /// Appends another message as a detail.
    pub(crate) fn and(mut self, other: &Self) -> Self {
        if self.command.is_empty() {
            self.command.clone_from(&other.command);
        }
        self.detail(other)
    }

    /// Appends the command that ends a wait.
    pub(crate) fn ended_by(mut self, command: String) -> Self {
        self.text.extend([": `", &command, "`"]);
        self.suggesting(command)
    }

    /// Replaces the suggested command.
    pub(crate) fn suggesting(self, command: impl Into<String>) -> Self {
        Self { command: command.into(), ..self }
    }

    /// Inserts the result of the cause as the first detail.
    pub(crate) fn leading_to(mut self, result: &str) -> Self {
        self.text.insert_str(self.place_end, &format!("; {result}"));
        self
    }

    /// Starts the text with its subject, such as a bundle's name, which is in none of the parts.
    pub(crate) fn labelled(self, label: &str) -> Self {
        let label_end = self.label_end + label.len() + ": ".len();
        Self { label_end, ..self.after(&format!("{label}: ")) }
    }

    /// Starts the cause with these words.
    pub(crate) fn after(mut self, words: &str) -> Self {
        self.text.insert_str(0, words);
        Self { label_end: 0, cause_end: self.cause_end + words.len(), place_end: self.place_end + words.len(), ..self }
    }

    /// Hides words. `mask` gets the text from its start, because a word's context can decide.
    pub(crate) fn masked(&self, mask: impl Fn(&str) -> String) -> Self {
        let text = mask(&self.text);
        if text == self.text {
            return self.clone();
        }
        let [label_end, cause_end, place_end] = [self.label_end, self.cause_end, self.place_end]
            .map(|end| text.floor_char_boundary(mask(self.part(0, end)).len()));
        let command = if text.contains(&self.command) { self.command.clone() } else { String::new() };
        Self { text, label_end, cause_end, place_end, command }
    }

    /// The command stays whole.
    pub(crate) fn truncated(self, bytes_max: usize) -> Self {
        let text = truncate(self.text, bytes_max);
        let [label_end, cause_end, place_end] =
            [self.label_end, self.cause_end, self.place_end].map(|end| text.floor_char_boundary(end));
        Self { text, label_end, cause_end, place_end, command: self.command }
    }

    fn part(&self, start: usize, end: usize) -> &str {
        self.text.get(start..end).unwrap_or_default()
    }

    #[must_use]
    pub fn cause(&self) -> &str {
        self.part(self.label_end, self.cause_end)
    }

    #[must_use]
    pub fn place(&self) -> &str {
        self.part(self.cause_end, self.place_end).trim_matches([' ', '(', ')'])
    }

    #[must_use]
    pub fn details(&self) -> &str {
        self.part(self.place_end, self.text.len()).trim_start_matches([';', ':', ' '])
    }

    #[must_use]
    pub fn command(&self) -> &str {
        &self.command
    }
}

fn first_command(advice: &str) -> String {
    let mut quoted = advice.split('`').skip(1).step_by(2);
    quoted.find(|code| code.starts_with("drover ") || code.starts_with("drover-spoke ")).unwrap_or_default().to_owned()
}

impl Deref for Message {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<String> for Message {
    fn from(cause: String) -> Self {
        Self::new(cause)
    }
}

impl From<&str> for Message {
    fn from(cause: &str) -> Self {
        Self::new(cause)
    }
}

impl From<Message> for String {
    fn from(message: Message) -> Self {
        message.text
    }
}

impl PartialEq<&str> for Message {
    fn eq(&self, text: &&str) -> bool {
        self.text == *text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(message: &Message) -> [&str; 4] {
        [message.cause(), message.place(), message.details(), message.command()]
    }

    #[test]
    fn parts_survive_labels_masks_and_cuts() {
        let message = Message::at("x/db is down", "a").advise("run `drover explain a x/db`").labelled("web");
        assert_eq!(message, "web: x/db is down (a); run `drover explain a x/db`");
        assert_eq!(parts(&message), ["x/db is down", "a", "run `drover explain a x/db`", "drover explain a x/db"]);
        let masked = message.masked(|text| text.replace("x/db", "<hidden>"));
        assert_eq!(parts(&masked), ["<hidden> is down", "a", "run `drover explain a <hidden>`", ""]);
        assert_eq!(parts(&message.truncated(12))[1..], ["", "", "drover explain a x/db"]);
    }
}
