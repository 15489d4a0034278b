//! Tests one large commit with big CRDs, many namespaces, thousands of objects and Unicode text. A defective bundle in
//! the same commit must never reach the API server.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map};
use tests_tools::audit::Entry;
use tests_tools::{Options, fleet};

/// The spoke counts as idle after this long without a request.
const IDLE: Duration = Duration::from_secs(5);

#[test]
#[ignore = "needs an API server"]
fn a_large_commit_settles_and_then_the_spoke_is_idle() -> Result<()> {
    // Even the sample needs more than one page of a list.
    let (namespaces, many) = tests_tools::quick_or_full((20, 600), (200, 5_000));
    let site = Site::joined(Options::bare("large"))?;
    let sizes = definitions(&site)?;
    texts(&site)?;
    site.bundle("spread", "")?;
    let manifests = (0..namespaces).map(|at| {
        let namespace = format!("apiVersion: v1\nkind: Namespace\nmetadata: {{name: spread-{at}}}\n---\n");
        namespace + &config_map(&format!("config, namespace: spread-{at}"), "1")
    });
    site.write("spread/all.yaml", &manifests.collect::<String>())?;
    site.bundle("many", "  namespace: many\n")?;
    let manifests: String = (0..many).map(|at| config_map(&format!("c{at}"), &at.to_string())).collect();
    site.write("many/all.yaml", &manifests)?;
    site.bundle("defective", "  namespace: defective\n")?;
    site.write("defective/all.yaml", DEFECTIVE)?;
    site.settle("a large commit")?;

    crds_are_complete(&site, sizes)?;
    texts_are_as_written(&site)?;
    ensure!(owned(&site, &["-A", "--field-selector=metadata.name=config"])? == namespaces);
    ensure!(owned(&site, &["-n", "many"])? == many);
    defective_bundle_is_never_sent(&site)?;
    the_spoke_is_idle(&site)
}

/// Counts the ConfigMaps that have an owner label.
fn owned(site: &Site, which: &[&str]) -> Result<usize> {
    let args = [&["get", "configmaps", "-l", "drover.dev/owner", "-o", "name"], which].concat();
    Ok(site.kubectl(&args)?.lines().count())
}

/// Pseudo-random text that compresses poorly.
fn description(seed: &mut u64, bytes: usize) -> String {
    let mut text = String::new();
    while text.len() < bytes {
        *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let _ = write!(text, "{:x} ", *seed >> 32);
    }
    text
}

/// Writes two large CRDs and a custom resource of the first. Returns the sizes of the CRD files.
fn definitions(site: &Site) -> Result<[usize; 2]> {
    site.bundle("defined", "  namespace: defined\n")?;
    let mut seed = 1;
    let mut sizes = [0; 2];
    for (at, (size, fields)) in sizes.iter_mut().zip([600, 1_100]).enumerate() {
        let mut text = format!(
            r"
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: things.large{at}.example.com}}
spec:
  group: large{at}.example.com
  scope: Namespaced
  names: {{kind: Thing, plural: things, singular: thing}}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
"
        );
        for field in 0..fields {
            let filler = description(&mut seed, 800);
            writeln!(text, "              field{field}: {{type: string, description: \"{filler}\"}}")?;
        }
        site.write(&format!("defined/definition{at}.yaml"), &text)?;
        *size = text.len();
    }
    let thing = "apiVersion: large0.example.com/v1\nkind: Thing\nmetadata: {name: one}\nspec: {field599: last}\n";
    site.write("defined/thing.yaml", thing)?;
    Ok(sizes)
}

fn crds_are_complete(site: &Site, sizes: [usize; 2]) -> Result<()> {
    for (at, size) in sizes.into_iter().enumerate() {
        let name = format!("things.large{at}.example.com");
        let live = site.kubectl(&["get", "customresourcedefinition", &name, "-o", "json"])?;
        ensure!(
            (500_000..1_000_000).contains(&size) && live.len() > size,
            "{name}: {size} in Git, {} live",
            live.len()
        );
    }
    let thing: Json = serde_json::from_str(&site.kubectl(&["get", "--raw", THING])?)?;
    ensure!(thing["spec"]["field599"] == "last", "{thing}");
    Ok(())
}

const THING: &str = "/apis/large0.example.com/v1/namespaces/defined/things/one";

/// Bidirectional text, joiners and combining characters, none of which may be normalised.
const TEXTS: [&str; 6] = [
    "Grüße, Žluťoučký kůň, e\u{301} and \u{e9}",
    "שלום עולם \u{202b}ימין\u{202c} مرحبا بالعالم \u{200f}!",
    "👩‍👩‍👧‍👦 🏳️‍🌈 🇩🇪 👍🏽",
    "日本語テキスト 𠮷野家 한국어",
    "नमस्ते ไทย \u{a0}\u{3000}\u{200b}",
    "∀x ∈ ℝ: ⌈x⌉ = −⌊−x⌋ “quoted” ‘twice’ \u{fffd}",
];

/// Multi-byte text, so that chunk boundaries fall inside characters.
fn long_text() -> String {
    "x".to_owned() + &"😀é".repeat(5_000)
}

fn texts(site: &Site) -> Result<()> {
    site.bundle("texts", "  namespace: texts\n")?;
    let mut text = String::from("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: texts\n  annotations:\n");
    for (at, item) in TEXTS.iter().enumerate() {
        writeln!(text, "    example.com/text{at}: '{item}'")?;
    }
    writeln!(
        text,
        "data:\n  long: {}\n  escaped: \"\\ufeff\\U0001F600\\u0001\\t\"\n  folded: \"a \\u2028 b \\u2029 c\\x85d\\x7f\\uffff\"",
        long_text()
    )?;
    for (at, item) in TEXTS.iter().enumerate() {
        writeln!(text, "  text{at}: |\n    {item}\n    {item}")?;
    }
    site.write("texts/größe-日本.yaml", &text)
}

fn texts_are_as_written(site: &Site) -> Result<()> {
    let found = site.object("configmap", "texts", "texts")?;
    for (at, item) in TEXTS.iter().enumerate() {
        let annotation = &found["metadata"]["annotations"][format!("example.com/text{at}")];
        ensure!(annotation == item, "{item:?}: {annotation}");
        let value = &found["data"][format!("text{at}")];
        ensure!(*value == format!("{item}\n{item}\n"), "{item:?}: {value}");
    }
    ensure!(found["data"]["long"] == long_text());
    ensure!(found["data"]["escaped"] == "\u{feff}\u{1f600}\u{1}\t", "{:?}", found["data"]["escaped"]);
    // JSON leaves these characters unescaped, and a YAML parser would treat them as line breaks.
    let folded = &found["data"]["folded"];
    ensure!(folded == "a \u{2028} b \u{2029} c\u{85}d\u{7f}\u{ffff}", "{folded:?}");
    Ok(())
}

/// The API server accepts duplicate list keys on creation, but then rejects every merge.
const DEFECTIVE: &str = r#"apiVersion: apps/v1
kind: Deployment
metadata: {name: defective}
spec:
  selector: {matchLabels: {app: defective}}
  template:
    metadata: {labels: {app: defective}}
    spec:
      containers:
      - name: run
        image: "registry.example/run:1"
        env:
        - {name: SAME, value: "1"}
        - {name: OTHER, value: "1"}
        - {name: SAME, value: "2"}
"#;

/// The spoke's requests, except for watches and Lease requests.
fn spoke_requests(site: &Site) -> Result<Vec<Entry>> {
    let is_match = |item: &Entry| {
        item.user_agent.starts_with("drover-spoke/") && item.verb != "watch" && item.resource != "leases"
    };
    Ok(site.cluster.audit()?.into_iter().filter(is_match).collect())
}

fn defective_bundle_is_never_sent(site: &Site) -> Result<()> {
    let defects = site.fleet.status()?["sources"][0]["defects"].clone();
    let defect = &defects[0];
    ensure!(defects.as_array().is_some_and(|all| all.len() == 1), "{defects}");
    ensure!(defect["file"] == "defective/all.yaml" && defect["line"] == 15, "{defect}");
    let message = defect["message"].as_str().unwrap_or_default();
    ensure!(message.contains("env has name SAME twice, first in line 13"), "{defect}");
    let seen: Vec<_> = spoke_requests(site)?.into_iter().filter(|item| item.uri.contains("defective")).collect();
    ensure!(seen.is_empty(), "{seen:#?}");
    Ok(())
}

fn the_spoke_is_idle(site: &Site) -> Result<()> {
    let (mut count, mut since) = (0, Instant::now());
    fleet::wait_for("the spoke to be idle", || {
        let now = spoke_requests(site)?.len();
        if now != count {
            (count, since) = (now, Instant::now());
        }
        Ok(since.elapsed() > IDLE)
    })
}
