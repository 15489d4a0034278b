//! ConfigMaps and Secrets that one bundle declares, and that the Pods of a dependent bundle read.
//!
//! The hub puts a digest of each into the dependent's variables. A change of the object is then a release of the
//! dependent too, and the spoke restarts its Pods through their [stamp](crate::bind::stamp).

/// The apply rules that such a dependent requires. An older spoke would restart nothing.
pub const APPLY_RULES: u32 = 9;

/// No declared variable can begin like this.
const PREFIX: &str = "drover.dev/reads/";

/// The name of the variable that holds an object's digest. `kind` is `ConfigMap` or `Secret`.
#[must_use]
pub fn variable(kind: &str, namespace: &str, name: &str) -> String {
    format!("{PREFIX}{kind}/{namespace}/{name}")
}

/// The object that a [`variable`] stands for, as `KIND/NAMESPACE/NAME`.
#[must_use]
pub fn object_of(variable: &str) -> Option<&str> {
    variable.strip_prefix(PREFIX)
}

/// Whether the variable's value would let its reader test guesses of a password.
#[must_use]
pub fn is_secret(variable: &str) -> bool {
    object_of(variable).is_some_and(|object| object.starts_with("Secret/"))
}
