//! The checks and advice for late variables from a cluster's Secret, for which the program gets only stand-ins.

use hub_desired::desired::{LateValues, RenderInput};

use super::placeholders::decode;
use crate::error::{RenderError, at_file};
use crate::rendered::GeneratedValues;

/// `None` if no late variable is secret.
pub(super) fn advice(input: &RenderInput) -> Option<String> {
    let names: Vec<&str> = input.late_secrets().map(String::as_str).collect();
    (!names.is_empty()).then(|| {
        format!(
            "as the hub does not know {} from the cluster's Secret, set this field with a patch, or make the chart refer \
             to the Secret, as with existingSecret",
            names.join(" or ")
        )
    })
}

/// A generated value differs in every run, so no comparison shows that it was computed from a placeholder.
pub(super) fn check_generated(
    input: &RenderInput,
    late: &LateValues,
    placeholders: &[String],
    generated: &GeneratedValues,
) -> Result<(), RenderError> {
    let texts: Vec<String> = generated.texts.iter().flat_map(|value| readable_forms(value)).collect();
    for (name, placeholder) in late.names.keys().zip(placeholders) {
        let is_derived = |text: &String| text.contains(placeholder) || text.contains(BCRYPT_PREFIX);
        if input.late_secrets().any(|secret| secret == name) && texts.iter().any(is_derived) {
            let message = format!(
                "the chart generates a certificate or a password hash that can depend on variable {name}, which only \
                 the cluster's Secret has; give the chart an existing Secret for it"
            );
            return Err(vec![at_file(&input.path, message)].into());
        }
    }
    Ok(())
}

const BCRYPT_PREFIX: &str = "$2a$";

/// The value, and what it encodes in base64 and PEM. A certificate has its names as plain bytes.
fn readable_forms(value: &str) -> Vec<String> {
    let decoded = |text: &str| {
        let body: String = text.lines().filter(|line| !line.starts_with("-----")).collect();
        decode(&body).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).filter(|text| !text.is_empty())
    };
    std::iter::successors(Some(value.to_owned()), |text| decoded(text)).collect()
}
