//! Tells from a spoke's version whether it must be upgraded.
//!
//! Such a spoke is still served, because a remote site gets its new spoke as a bundle. Its apply rules decide what it may be
//! assigned, and the hub does not make up for what its reports lack.

/// The major and minor version of the oldest spoke that works as the manual says.
const OLDEST_SUPPORTED: (u32, u32) = (0, 5);

/// The warning and the next step; `None` for a supported or unknown version.
#[must_use]
pub fn describe_outdated(version: &str) -> Option<String> {
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    let release = (numbers.next()??, numbers.next()??);
    let (major, minor) = OLDEST_SUPPORTED;
    (release < OLDEST_SUPPORTED).then(|| {
        format!("the spoke is older than {major}.{minor}.0, so rollouts can misjudge this cluster; upgrade the spoke")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_before_the_oldest_supported_one_are_outdated() {
        for version in ["0.1.0", "0.4.0", "0.4.12-rc.1"] {
            assert!(describe_outdated(version).is_some(), "{version}");
        }
        for version in ["0.5.0", "0.10.0", "1.0.0", env!("CARGO_PKG_VERSION"), "", "0", "dev"] {
            assert_eq!(describe_outdated(version), None, "{version}");
        }
    }
}
