//! Decides whether one name is a misspelling of another. It is strict, because a typo is a defect.

/// Whether the names differ only in case, in separators, or by one slip in a word. Names that differ in a number or in a
/// short word, such as `store-1` and `store-2` or `zone-a` and `zone-b`, are no typos of each other.
#[must_use]
pub fn is_typo(written: &str, known: &str) -> bool {
    if written == known || written.len().abs_diff(known.len()) > 2 {
        return false;
    }
    let [written, known] = [written, known].map(str::to_lowercase);
    let [written, known] = [&written, &known].map(|name| Vec::from_iter(name.split(['-', '_', '.', '/'])));
    if written.len() != known.len() {
        let joined = written.concat();
        return joined == known.concat() && !joined.contains(|c: char| c.is_ascii_digit());
    }
    let differing = Vec::from_iter(written.iter().zip(&known).filter(|(one, other)| one != other));
    match differing[..] {
        [] => true,
        [(one, other)] => is_slip(one, other),
        _ => false,
    }
}

fn is_slip(one: &str, other: &str) -> bool {
    if !one.chars().chain(other.chars()).all(|c| c.is_ascii_alphabetic()) || strsim::osa_distance(one, other) != 1 {
        return false;
    }
    let length = one.len().max(other.len());
    match strsim::hamming(one, other) {
        Err(_) => length >= 4,
        // A last letter often numbers things.
        Ok(1) => length >= 6 && one.chars().last() == other.chars().last(),
        Ok(_) => length >= 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_slips_from_siblings() {
        for pair in
            ["regoin region", "evn env", "contry country", "Prod prod", "store_id storeId", "eu-wset-1 eu-west-1"]
        {
            assert!(pair.split_once(' ').is_some_and(|(one, other)| is_typo(one, other)), "{pair}");
        }
        for pair in ["a a", "store-1 store-2", "zone-a zone-b", "east west", "test west", "eastus eastus2", "1-12 112"]
        {
            assert!(pair.split_once(' ').is_some_and(|(one, other)| !is_typo(one, other)), "{pair}");
        }
    }
}
