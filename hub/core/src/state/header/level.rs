//! The fleet level, which versions the semantics of `Fleet::apply`.
//!
//! A newer replica keeps the current level's behaviour until every voter supports a higher one. A log entry then raises
//! the level, at the same log position on all replicas.
//!
//! **Invariant:** the effect of an entry may change only with the level. The same holds for the fields of a snapshot,
//! because replicas reject unknown fields.

use hub_desired::feature::Feature;

use super::Header;
use crate::state::command::{Command, Entry};
use crate::state::{LEVEL, Refused};

impl Header {
    pub(in crate::state) fn raise_level(&mut self, level: u32) -> Result<(), Refused> {
        if level <= self.level {
            return Err(Refused::Invalid(format!("the hub is already at level {}", self.level)));
        }
        self.level = level;
        Ok(())
    }

    /// Whether every replica has a feature.
    #[must_use]
    pub(in crate::state) fn supports(&self, feature: Feature) -> bool {
        self.level >= feature.level()
    }

    /// Older replicas cannot decode the commands of a feature, so check this before proposing one.
    pub(in crate::state) fn require(&self, feature: Feature) -> Result<(), Refused> {
        if self.supports(feature) { Ok(()) } else { Err(Refused::Invalid(feature.unsupported_message(self.level))) }
    }
}

/// The highest level that all voters support, if it is above the current one. An unreachable voter (`None`) prevents a
/// raise.
#[must_use]
pub fn next_common_level(current: u32, supported: impl IntoIterator<Item = Option<u32>>) -> Option<u32> {
    let all: Option<Vec<u32>> = supported.into_iter().collect();
    all?.into_iter().min().filter(|level| *level > current)
}

/// The level that an entry activates, if this version does not support it. The replica must then stop.
#[must_use]
pub fn unsupported_level(entry: &Entry) -> Option<u32> {
    entry.commands.iter().find_map(|command| match command {
        Command::Level(level) if *level > LEVEL => Some(*level),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Fleet;

    #[test]
    fn level_rises_once_every_voter_supports_it() {
        assert_eq!(next_common_level(1, [Some(2), Some(1), Some(3)]), None);
        assert_eq!(
            next_common_level(1, [Some(2), None, Some(3)]),
            None,
            "an unreachable voter may be an older version"
        );
        assert_eq!(next_common_level(1, [Some(2), Some(2), Some(3)]), Some(2));
        assert_eq!(next_common_level(2, [Some(2), Some(2), Some(3)]), None);
    }

    #[test]
    fn level_never_falls_and_stops_older_versions() {
        let mut fleet = Fleet::new("h");
        let entry = |parent, level| Entry { parent, at_unix_millis: 0, commands: vec![Command::Level(level)] };
        assert!(fleet.apply(&entry(0, fleet.level())).is_err());
        assert_eq!(
            (unsupported_level(&entry(0, LEVEL)), unsupported_level(&entry(0, LEVEL + 1))),
            (None, Some(LEVEL + 1))
        );
        assert!(fleet.apply(&entry(0, LEVEL + 1)).is_ok());
        assert_eq!(fleet.level(), LEVEL + 1);
        assert!(Fleet::decode(&fleet.encode()).is_err_and(|error| error.to_string().contains("upgrade")));
    }
}
