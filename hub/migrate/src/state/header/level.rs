//! The fleet level, which a log entry raised once every replica supported it.

use crate::feature::Feature;

use super::Header;
use crate::state::Refused;

impl Header {
    pub(in crate::state) fn raise_level(&mut self, level: u32) -> Result<(), Refused> {
        if level <= self.level {
            return Err(Refused::Invalid(format!("the hub is already at level {}", self.level)));
        }
        self.level = level;
        Ok(())
    }

    /// Whether every replica has a feature.
    pub(in crate::state) fn supports(&self, feature: Feature) -> bool {
        self.level >= feature.level()
    }

    pub(in crate::state) fn require(&self, feature: Feature) -> Result<(), Refused> {
        if self.supports(feature) { Ok(()) } else { Err(Refused::Invalid(feature.unsupported_message(self.level))) }
    }
}
