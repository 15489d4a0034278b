//! Collects the end of a run's output. It drops only whole entries, because the core could not mask part of a secret.

use std::collections::VecDeque;

use crate::limits;

#[derive(Default)]
pub(crate) struct Transcript {
    entries: VecDeque<String>,
    bytes: usize,
    dropped_lines: usize,
}

impl Transcript {
    pub(crate) fn push(&mut self, entry: String) {
        self.bytes += entry.len() + 1;
        self.entries.push_back(entry + "\n");
        while self.bytes > limits::ANSIBLE_TRANSCRIPT_BYTES_MAX
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.len();
            self.dropped_lines += oldest.lines().count();
        }
    }

    pub(crate) fn finish(self) -> String {
        let mark = (self.dropped_lines > 0).then(|| format!("… [earlier lines truncated: {}]\n", self.dropped_lines));
        mark.into_iter().chain(self.entries).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_end_and_marks_the_cut() {
        let (mut transcript, long) = (Transcript::default(), "a".repeat(limits::ANSIBLE_TRANSCRIPT_BYTES_MAX - 5));
        for entry in ["1\n2", &*long, "end"] {
            transcript.push(entry.to_owned());
        }
        assert_eq!(transcript.finish(), format!("… [earlier lines truncated: 2]\n{long}\nend\n"));
    }
}
