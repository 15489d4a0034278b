//! Compiles the `.proto` files without needing `protoc`, and saves their descriptors for gRPC reflection.

use std::path::Path;
use std::{env, error, fs};

use prost::Message as _;

const FILES: &[&str] = &[
    "drover/access/v1/access.proto",
    "drover/sync/v1/sync.proto",
    "drover/sync/v1/logs.proto",
    "drover/sync/v1/profile.proto",
    "drover/sync/v1/fields.proto",
    "drover/sync/v1/dry_run.proto",
    "drover/sync/v1/prepull.proto",
    "drover/status/v1/live_plan.proto",
    "drover/status/v1/logs.proto",
    "drover/enroll/v1/enroll.proto",
    "drover/control/v1/control.proto",
    "drover/control/v1/freeze.proto",
    "drover/control/v1/incident.proto",
    "drover/control/v1/promotion.proto",
    "drover/peer/v1/peer.proto",
    "drover/status/v1/comparison.proto",
    "drover/status/v1/details.proto",
    "drover/status/v1/freezes.proto",
    "drover/status/v1/objects.proto",
    "drover/status/v1/preview.proto",
    "drover/status/v1/stages.proto",
    "drover/status/v1/status.proto",
    "drover/status/v1/types.proto",
    "drover/status/v1/versions.proto",
];

fn main() -> Result<(), Box<dyn error::Error>> {
    // Read at run time, because the checkout may have moved since this script was compiled.
    let root = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("..");
    for file in FILES {
        println!("cargo::rerun-if-changed={}", root.join(file).display());
    }
    let descriptors = protox::compile(FILES, [&root])?;
    let out = env::var("OUT_DIR")?;
    fs::write(Path::new(&out).join("descriptors.bin"), descriptors.encode_to_vec())?;
    // The generated `connect` constructor would clash with the `Connect` RPC. Callers build their own TLS channels
    // anyway.
    let build = tonic_prost_build::configure().build_transport(false);
    build.bytes(".").btree_map(".").compile_fds(descriptors)?;
    Ok(())
}
