//! Writes an image as an OCI layout in a tar file. It also has the `manifest.json` that `docker load` and crane read.

use anyhow::Result;
use serde_json::{Value, json};

use crate::archive::{Archive, gzip, sha256};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// Uncompressed tar files.
pub(crate) type Layers = Vec<Vec<u8>>;

/// The entry point is the program `name` in /usr/local/bin.
pub(crate) fn build(name: &str, version: &str, arch: &str, layers: &[Vec<u8>]) -> Result<Vec<u8>> {
    let mut layout = Archive::default();
    let (manifest, docker) = add_image(&mut layout, name, version, arch, layers)?;
    layout.file("manifest.json", 0o644, docker.to_string().as_bytes())?;
    finish(layout, name, version, manifest)
}

/// One tag for several architectures. Docker's `manifest.json` cannot express that, so it is left out.
pub(crate) fn build_index(name: &str, version: &str, images: &[(&str, Layers)]) -> Result<Vec<u8>> {
    let (mut layout, mut manifests) = (Archive::default(), Vec::new());
    for (arch, layers) in images {
        manifests.push(add_image(&mut layout, name, version, arch, layers)?.0);
    }
    let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests});
    let index = add_blob(&mut layout, INDEX, index.to_string().as_bytes())?;
    finish(layout, name, version, index)
}

/// Returns the descriptor of the image's manifest, and its `manifest.json`.
fn add_image(
    layout: &mut Archive,
    name: &str,
    version: &str,
    arch: &str,
    layers: &[Vec<u8>],
) -> Result<(Value, Value)> {
    let mut descriptors = Vec::new();
    for layer in layers {
        descriptors.push(add_blob(layout, "application/vnd.oci.image.layer.v1.tar+gzip", &gzip(layer)?)?);
    }
    let config = json!({
        "architecture": arch,
        "os": "linux",
        "config": {
            "User": "65532:65532",
            "Env": ["PATH=/usr/local/bin:/usr/bin"],
            "Entrypoint": [format!("/usr/local/bin/{name}")],
            "WorkingDir": "/",
            "Labels": {
                "org.opencontainers.image.title": name,
                "org.opencontainers.image.version": version,
                "org.opencontainers.image.licenses": env!("CARGO_PKG_LICENSE"),
            },
        },
        "rootfs": {
            "type": "layers",
            "diff_ids": layers.iter().map(|layer| format!("sha256:{}", sha256(layer))).collect::<Vec<_>>(),
        },
    });
    let config = add_blob(layout, "application/vnd.oci.image.config.v1+json", config.to_string().as_bytes())?;
    let docker = json!([{
        "Config": blob_path(&config),
        "RepoTags": [format!("{name}:{version}")],
        "Layers": descriptors.iter().map(blob_path).collect::<Vec<_>>(),
    }]);
    let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": descriptors});
    let mut manifest = add_blob(layout, MANIFEST, manifest.to_string().as_bytes())?;
    manifest["platform"] = json!({"architecture": arch, "os": "linux"});
    Ok((manifest, docker))
}

fn finish(mut layout: Archive, name: &str, version: &str, mut manifest: Value) -> Result<Vec<u8>> {
    manifest["annotations"] = json!({
        "org.opencontainers.image.ref.name": version,
        // containerd imports the image under this name, which is how a Pod's `NAME:VERSION` is expanded.
        "io.containerd.image.name": format!("docker.io/library/{name}:{version}"),
    });
    let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [manifest]});
    let marker = json!({"imageLayoutVersion": "1.0.0"});
    for (path, content) in [("oci-layout", marker), ("index.json", index)] {
        layout.file(path, 0o644, content.to_string().as_bytes())?;
    }
    layout.finish()
}

/// Returns the blob's descriptor.
fn add_blob(layout: &mut Archive, media_type: &str, bytes: &[u8]) -> Result<Value> {
    let descriptor =
        json!({"mediaType": media_type, "digest": format!("sha256:{}", sha256(bytes)), "size": bytes.len()});
    layout.file(&blob_path(&descriptor), 0o644, bytes)?;
    Ok(descriptor)
}

fn blob_path(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::Read as _;

    use tests_tools::registry::Registry;

    use super::*;

    #[test]
    #[ignore = "needs a registry"]
    fn a_registry_serves_each_architecture_from_the_index() {
        let images = ["amd64", "arm64"].map(|arch| {
            (arch, vec![crate::layer(&[("drover-spoke", format!("for {arch}").as_bytes())], None).unwrap()])
        });
        let (dir, registry) = (tempfile::tempdir().unwrap(), Registry::start(None).unwrap());
        tar::Archive::new(build_index("drover-spoke", "1.2.3", &images).unwrap().as_slice())
            .unpack(dir.path())
            .unwrap();
        let name = format!("{}/drover-spoke:1.2.3", registry.host());
        registry.crane(&["push", &dir.path().to_string_lossy(), &name]).unwrap();
        for (arch, _) in images {
            let files = registry.crane(&["export", "--platform", &format!("linux/{arch}"), &name, "-"]).unwrap();
            assert!(files.contains(&format!("for {arch}")), "{arch}");
        }
    }

    #[test]
    fn descriptors_lead_from_the_index_to_the_program() {
        let mut layer = Archive::default();
        layer.file("usr/local/bin/drover-spoke", 0o755, b"program").unwrap();
        let layers = [layer.finish().unwrap()];
        let image = build("drover-spoke", "1.2.3", "arm64", &layers).unwrap();
        assert_eq!(image, build("drover-spoke", "1.2.3", "arm64", &layers).unwrap());

        let dir = tempfile::tempdir().unwrap();
        tar::Archive::new(image.as_slice()).unpack(dir.path()).unwrap();
        let blob = |descriptor: &Value| {
            let bytes = std::fs::read(dir.path().join(blob_path(descriptor))).unwrap();
            assert_eq!(descriptor["digest"], format!("sha256:{}", sha256(&bytes)));
            assert_eq!(descriptor["size"], bytes.len());
            bytes
        };
        let parse = |bytes: Vec<u8>| serde_json::from_slice::<Value>(&bytes).unwrap();
        let index = parse(std::fs::read(dir.path().join("index.json")).unwrap());
        let manifest = parse(blob(&index["manifests"][0]));
        let config = parse(blob(&manifest["config"]));
        let mut unpacked = Vec::new();
        flate2::read::GzDecoder::new(blob(&manifest["layers"][0]).as_slice()).read_to_end(&mut unpacked).unwrap();
        assert_eq!(config["rootfs"]["diff_ids"], json!([format!("sha256:{}", sha256(&unpacked))]));
        assert_eq!((&config["architecture"], &config["config"]["User"]), (&json!("arm64"), &json!("65532:65532")));

        tar::Archive::new(unpacked.as_slice()).unpack(dir.path().join("root")).unwrap();
        let entry_point = config["config"]["Entrypoint"][0].as_str().unwrap();
        assert_eq!(std::fs::read(dir.path().join(format!("root{entry_point}"))).unwrap(), b"program");
    }
}
