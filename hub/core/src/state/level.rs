//! The level of behaviour of the hub: what an entry means is a function of Fleet, the entry, and this number.
//!
//! A replica of a later version supports a higher level and behaves as the present one until every voter supports the
//! higher one, too; then the level rises by an entry, at the same place of the log for all.

use super::{Fleet, LEVEL, Refused};
use crate::state::command::{Command, Entry};

impl Fleet {
    pub(super) fn raise(&mut self, level: u32) -> Result<(), Refused> {
        if level <= self.level {
            return Err(Refused::Because(format!("the hub is at level {} already", self.level)));
        }
        self.level = level;
        Ok(())
    }
}

/// The level to which the hub can rise: above the present one, and supported by all voters. `None` of one: it is not heard.
#[must_use]
pub fn agreed(present: u32, supported: impl IntoIterator<Item = Option<u32>>) -> Option<u32> {
    let all: Option<Vec<u32>> = supported.into_iter().collect();
    all?.into_iter().min().filter(|level| *level > present)
}

/// The level that an entry brings and that this version does not support: it must not go on.
#[must_use]
pub fn too_new(entry: &Entry) -> Option<u32> {
    entry.commands.iter().find_map(|command| match command {
        Command::Level(level) if *level > LEVEL => Some(*level),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_rises_once_every_voter_supports_more() {
        assert_eq!(agreed(1, [Some(2), Some(1), Some(3)]), None);
        assert_eq!(agreed(1, [Some(2), None, Some(3)]), None, "one that is not heard may be an older one");
        assert_eq!(agreed(1, [Some(2), Some(2), Some(3)]), Some(2));
        assert_eq!(agreed(2, [Some(2), Some(2), Some(3)]), None);
    }

    #[test]
    fn it_never_falls_and_an_older_version_stops() {
        let mut fleet = Fleet::new("h");
        let entry = |parent, level| Entry { parent, at_unix_millis: 0, commands: vec![Command::Level(level)] };
        assert!(fleet.apply(&entry(0, fleet.level)).is_err());
        assert_eq!((too_new(&entry(0, LEVEL)), too_new(&entry(0, LEVEL + 1))), (None, Some(LEVEL + 1)));
        assert!(fleet.apply(&entry(0, LEVEL + 1)).is_ok());
        assert_eq!(fleet.level, LEVEL + 1);
        assert!(Fleet::decode(&fleet.encode()).is_err_and(|error| error.to_string().contains("upgrade")));
    }
}
