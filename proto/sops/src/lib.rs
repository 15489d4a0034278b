//! Decrypts documents that SOPS encrypted with age.
