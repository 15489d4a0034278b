//! Opens connections to a hub, for spokes, the CLI and other replicas.
