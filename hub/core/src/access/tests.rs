//! Tests of the access decisions.
