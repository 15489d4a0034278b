//! A message for people, and its parts.
//!
//! | label | cause | place | details |
//! |---|---|---|---|
//! | `main/web: ` | `cannot pull image web:typo` | ` (berlin)` | `; rolled back; push a fix or run …` |
//!
//! **Invariant:** a message is built from its parts, and no text is searched for them. So the suggested command comes from
//! [`advice`], never from the text of a user or a cluster.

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

    /// Appends any text.
    pub(crate) fn detail(mut self, text: &str) -> Self {
        if !text.is_empty() {
            self.text.extend(["; ", text]);
        }
        self
    }

    /// Appends advice, and suggests its command unless there is one already.
    pub(crate) fn advise(self, advice: impl Into<Self>) -> Self {
        self.and(&advice.into())
    }

    /// Like [`Self::advise`], for words that end with the command.
    pub(crate) fn advise_command(self, words: impl fmt::Display, command: impl Into<String>) -> Self {
        self.advise(advice(words, command, ""))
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

    /// Continues the last part.
    pub(crate) fn continued(mut self, words: &str) -> Self {
        self.text.push_str(words);
        self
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

/// Words around a command, which the message suggests.
pub(crate) fn advice(before: impl fmt::Display, command: impl Into<String>, after: impl fmt::Display) -> Message {
    let command = command.into();
    Message::new(format!("{before}`{command}`{after}")).suggesting(command)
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

/// Words, and the command that ends them.
impl From<(String, Option<String>)> for Message {
    fn from((words, command): (String, Option<String>)) -> Self {
        match command {
            Some(command) => advice(words, command, ""),
            None => Self::new(words),
        }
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
    fn punctuation_decides_no_part() {
        let message =
            Message::new("a; run `drover x`").advise("then `drover y`").advise(advice("or ", "drover z", "; soon"));
        assert_eq!(parts(&message), ["a; run `drover x`", "", "then `drover y`; or `drover z`; soon", "drover z"]);
    }

    #[test]
    fn parts_survive_labels_masks_and_cuts() {
        let message =
            Message::at("x/db is down", "a").advise(advice("run ", "drover explain a x/db", "")).labelled("web");
        assert_eq!(message, "web: x/db is down (a); run `drover explain a x/db`");
        assert_eq!(parts(&message), ["x/db is down", "a", "run `drover explain a x/db`", "drover explain a x/db"]);
        let masked = message.masked(|text| text.replace("x/db", "<hidden>"));
        assert_eq!(parts(&masked), ["<hidden> is down", "a", "run `drover explain a <hidden>`", ""]);
        assert_eq!(parts(&message.truncated(12))[1..], ["", "", "drover explain a x/db"]);
    }
}
