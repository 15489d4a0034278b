//! Helps stored types keep their bytes when they gain a field.

/// For serde's `skip_serializing_if`.
#[must_use]
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
