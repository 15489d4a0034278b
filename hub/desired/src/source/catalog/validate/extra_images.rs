//! Validates a bundle's `extraImages`.

use proto_model::bind::CLUSTER;
use proto_model::prepull::PULLS_MAX;

use super::Findings;
use crate::limits;
use crate::source::catalog::spec::BundleSpec;

pub(super) fn check(spec: &BundleSpec, findings: &mut Findings<'_, BundleSpec>) {
    findings.at_most("spec.extraImages", spec.extra_images.len(), PULLS_MAX);
    for (index, image) in spec.extra_images.iter().enumerate() {
        if let Err(message) =
            check_image(image, |name| spec.variables.get(name).is_some_and(|variable| !variable.values_only))
        {
            findings.defect(&format!("spec.extraImages.{index}"), message);
        }
    }
}

fn check_image(image: &str, is_listed: impl Fn(&str) -> bool) -> Result<(), String> {
    if image.len() > limits::VERSION_TEXT_BYTES_MAX {
        return Err(format!("the image is longer than {} bytes", limits::VERSION_TEXT_BYTES_MAX));
    }
    let invalid = || format!("{image:?} is not an image; write it like registry.example.com/web:1.4 or web:${{tag}}");
    let mut parts = image.split("${");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once('}').filter(|(name, _)| !name.contains(['|', ':'])).ok_or_else(invalid)?;
        let entry = if name == "cluster.name" || name.starts_with("cluster.labels.") { CLUSTER } else { name };
        if !is_listed(entry) {
            return Err(format!("the image uses ${{{name}}}; add {entry:?} to the bundle's variables"));
        }
        text.extend(["x", rest]);
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@[]".contains(&byte);
    let is_valid = text.bytes().all(is_allowed) && !text.split('/').any(str::is_empty) && !text.ends_with([':', '@']);
    if is_valid { Ok(()) } else { Err(invalid()) }
}

#[cfg(test)]
mod tests {
    use super::check_image;

    #[test]
    fn extra_images_are_references_with_listed_variables() {
        let check = |image: &str| check_image(image, |name| name == "mirror");
        for good in ["postgres:17", "${mirror}/db/postgres@sha256:ab", "[::1]:5000/web"] {
            assert_eq!(check(good), Ok(()));
        }
        for bad in ["", "web:", "https://example.com/web", "web 1", "${mirror", "${mirror|json}"] {
            assert!(check(bad).is_err_and(|error| error.contains("is not an image")), "{bad}");
        }
        assert!(check("web:${cluster.name}").is_err_and(|error| error.contains("add \"cluster\"")));
    }
}
