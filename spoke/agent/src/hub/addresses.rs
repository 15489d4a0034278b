//! Chooses the hub replica to connect to next. Randomness is passed in as a number from 0 to 1.

use std::collections::VecDeque;

use proto_model::limits;

use crate::identity::store::same_addresses;

/// Round-robin over the hub's addresses. Addresses from a redirect are tried first.
#[derive(Debug)]
pub struct Addresses {
    known: VecDeque<String>,
    preferred: VecDeque<String>,
}

impl Addresses {
    /// Starts at a random address, so that a fleet spreads over the replicas.
    #[must_use]
    pub fn new(known: &[String], random: f64) -> Self {
        let mut known: VecDeque<String> = known.iter().cloned().collect();
        if !known.is_empty() {
            #[allow(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                clippy::cast_precision_loss,
                reason = "a handful of addresses"
            )]
            let start = (known.len() as f64 * random.clamp(0.0, 0.999)) as usize;
            known.rotate_left(start);
        }
        Self { known, preferred: VecDeque::new() }
    }

    /// Returns the address to try next, or an empty string if none is known.
    #[allow(clippy::should_implement_trait, reason = "the rotation never ends")]
    pub fn next(&mut self) -> String {
        if let Some(address) = self.preferred.pop_front() {
            return address;
        }
        let next = self.known.front().cloned().unwrap_or_default();
        if !self.known.is_empty() {
            self.known.rotate_left(1);
        }
        next
    }

    /// All addresses, in the order in which [`Self::next`] would return them.
    pub(crate) fn upcoming(&self) -> impl Iterator<Item = &String> {
        self.preferred.iter().chain(&self.known)
    }

    /// Puts `address` last. Otherwise a replica that accepts connections but serves none could win every attempt.
    pub(crate) fn move_past(&mut self, address: &str) {
        self.preferred.retain(|one| one != address);
        if let Some(at) = self.known.iter().position(|one| one == address) {
            self.known.rotate_left(at + 1);
        }
    }

    /// Keeps using `address`, because the connection to it worked.
    pub fn stay(&mut self, address: &str) {
        if let Some(at) = self.known.iter().position(|one| one == address) {
            self.known.rotate_left(at);
        }
    }

    /// Replaces the known addresses. The rotation is kept if only their order differs.
    pub fn update(&mut self, known: &[String]) {
        if !same_addresses(self.known.make_contiguous(), known) {
            self.known = known.iter().cloned().collect();
        }
    }

    /// Follows a redirect to one of `addresses`, or to any address but `current` if the list is empty.
    pub fn redirect(&mut self, addresses: Vec<String>, current: &str) {
        if addresses.is_empty() && self.known.front().is_some_and(|one| one == current) {
            self.known.rotate_left(1);
        }
        self.preferred = addresses
            .into_iter()
            .filter(|text| proto_model::token::is_hub_address(text))
            .take(limits::HUB_ADDRESSES_MAX)
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotates_through_addresses() {
        let known = ["a:1".to_owned(), "b:1".to_owned(), "c:1".to_owned()];
        let mut addresses = Addresses::new(&known, 0.5);
        assert_eq!(addresses.next(), "b:1");
        assert_eq!(addresses.next(), "c:1");
        assert_eq!(addresses.next(), "a:1");
        addresses.stay("a:1");
        assert_eq!(addresses.next(), "a:1");
        assert_eq!(Addresses::new(&[], 0.5).next(), "");
        addresses.update(&["c:1".to_owned(), "b:1".to_owned(), "a:1".to_owned()]);
        assert_eq!(addresses.next(), "b:1", "the same addresses keep the rotation");
        addresses.update(&["d:1".to_owned()]);
        assert_eq!(addresses.next(), "d:1");
    }

    #[test]
    fn redirect_uses_given_address_or_another_replica() {
        let known = ["a:1".to_owned(), "b:1".to_owned()];
        let mut addresses = Addresses::new(&known, 0.0);
        addresses.redirect(vec!["c:1".into(), "no address".into()], "a:1");
        assert_eq!(addresses.next(), "c:1");
        assert_eq!(addresses.next(), "a:1");
        addresses.stay("a:1");
        addresses.redirect(vec![], "a:1");
        assert_eq!(addresses.next(), "b:1");
    }

    #[test]
    fn address_that_was_used_comes_last() {
        let mut addresses = Addresses::new(&["a:1".into(), "b:1".into(), "c:1".into()], 0.0);
        addresses.redirect(vec!["b:1".into()], "a:1");
        addresses.move_past("b:1");
        assert_eq!(Vec::from_iter(addresses.upcoming()), ["c:1", "a:1", "b:1"]);
    }
}
