//! A client for OCI registries: tags, digests and cosign signatures.
