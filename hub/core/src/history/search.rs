//! Filters events by their text, ignoring case.

use super::{Event, EventKind};
use crate::state::command::PushedCommit;

/// The text filters of a query, in lower case. All must match.
pub struct Search {
    words: Vec<String>,
    /// Part of the name of an operator or a Git author.
    actor: String,
    /// Words that must all be in one commit.
    commit_words: Vec<String>,
}

impl Search {
    #[must_use]
    pub fn new(words: &str, actor: &str, commit_words: &str) -> Self {
        let split = |text: &str| -> Vec<String> { text.split_whitespace().map(str::to_lowercase).collect() };
        Self { words: split(words), actor: actor.trim().to_lowercase(), commit_words: split(commit_words) }
    }

    #[must_use]
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Whether an event of this actor that is not a commit can match.
    #[must_use]
    pub fn admits(&self, actor: &str) -> bool {
        self.commit_words.is_empty() && contains(actor, &self.actor)
    }

    /// The event, with only its matching commits. `None` if it does not match.
    #[must_use]
    pub fn narrow(&self, mut event: Event) -> Option<Event> {
        let texts = [&event.message, &event.actor, &event.reason, &event.commit, &event.cluster];
        let missing: Vec<&String> =
            self.words.iter().filter(|word| !texts.iter().any(|text| contains(text, word))).collect();
        let is_actor = contains(&event.actor, &self.actor);
        if event.push.commits.is_empty() {
            let is_id = |word: &String| event.kind == EventKind::Commit && event.commit.starts_with(word.as_str());
            let is_found = is_actor && missing.is_empty() && self.commit_words.iter().all(is_id);
            return is_found.then_some(event);
        }
        event.push.commits.retain(|commit| {
            (is_actor || contains(&commit.author, &self.actor))
                && missing.iter().copied().chain(&self.commit_words).all(|word| has_word(commit, word))
        });
        (!event.push.commits.is_empty()).then_some(event)
    }
}

fn contains(text: &str, word: &str) -> bool {
    word.is_empty() || text.to_lowercase().contains(word)
}

fn has_word(commit: &PushedCommit, word: &str) -> bool {
    commit.id.starts_with(word) || contains(&commit.subject, word) || contains(&commit.author, word)
}
