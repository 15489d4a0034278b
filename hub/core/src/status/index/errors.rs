//! Removes cluster-specific values from error messages, so that equal errors can be counted together.

use core::net::Ipv4Addr;

/// The characters of the suffixes that Kubernetes generates.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";
/// A shorter cluster name without a digit could be an ordinary word.
const NAME_BYTES_MIN: usize = 5;

/// Replaces the cluster's name, IPv4 addresses and the suffixes of a Deployment's pods with placeholders.
pub(super) fn fold(message: &str, cluster: &str) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '.';
    let mut folded = String::with_capacity(message.len());
    for part in message.split_inclusive(is_separator) {
        let (word, rest) = part.split_at(part.trim_end_matches(is_separator).trim_end_matches('.').len());
        if word.parse::<Ipv4Addr>().is_ok() {
            folded.push_str("<ip>");
        } else if let Some(deployment) = without_pod_suffix(word) {
            push_without_name(&mut folded, deployment, cluster);
            folded.push_str("-<pod>");
        } else {
            push_without_name(&mut folded, word, cluster);
        }
        folded.push_str(rest);
    }
    folded
}

fn without_pod_suffix(word: &str) -> Option<&str> {
    let (replica_set, random) = word.rsplit_once('-')?;
    let (deployment, hash) = replica_set.rsplit_once('-')?;
    let is_generated = random.chars().chain(hash.chars()).all(|c| GENERATED.contains(c));
    (is_generated && random.len() == 5 && (8..=10).contains(&hash.len())).then_some(deployment)
}

fn push_without_name(out: &mut String, word: &str, cluster: &str) {
    let is_distinctive = cluster.len() >= NAME_BYTES_MIN || cluster.contains(|c: char| c.is_ascii_digit());
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    match word.split_once(cluster) {
        Some((before, after))
            if is_distinctive && !before.ends_with(is_alphanumeric) && !after.starts_with(is_alphanumeric) =>
        {
            out.extend([before, "<cluster>", after]);
        }
        _ => out.push_str(word),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_only_cluster_specific_values() {
        for (message, folded) in [
            ("cannot pull registry.store-7.example.com/web:1.2", "cannot pull registry.<cluster>.example.com/web:1.2"),
            ("dial 10.0.3.7:443 from 10.0.3.8.", "dial <ip>:443 from <ip>."),
            ("pod shop/web-5d8c7b9f6-x2k9p: “crashed”", "pod shop/web-<pod>: “crashed”"),
            ("store-71 has no web-https, exit code 137", "store-71 has no web-https, exit code 137"),
        ] {
            assert_eq!(fold(message, "store-7"), folded);
        }
        assert_eq!(fold("not a number", "a"), "not a number");
    }
}
