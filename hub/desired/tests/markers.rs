//! Finding and rewriting image markers.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use hub_desired::image_updates::markers::{self, Mark};
use hub_desired::image_updates::pull_requests::PullRequests;
use hub_desired::image_updates::reverts::{self, Effect};
use hub_desired::image_updates::{Forge, Image};
use hub_desired::source::yaml;
use proptest::prelude::*;

fn image(tag: &str) -> Image {
    Image { name: "r.example:5000/web".into(), tag: tag.into(), digest: "sha256:ab".into() }
}

/// Expands `<SUFFIX>` to a marker.
fn marked(text: &str) -> String {
    text.replace('<', "# {\"$imagepolicy\": \"web").replace('>', "\"}")
}

/// The same with a marker of Flux's form.
fn flux(text: &str) -> String {
    marked(text).replace("\"web", "\"flux-system:web")
}

fn rewrite(bytes: &[u8], image: &Image) -> Vec<u8> {
    markers::rewrite(bytes, markers::scan(bytes).marks.iter().map(|mark| (mark, image)).collect())
}

#[test]
fn changes_only_the_values() {
    let cases = [
        ("image: web:1 <>\n", "image: r.example:5000/web:1.10@sha256:ab <>\n"),
        ("  - image:   'web:1@sha256:00'\t<> é", "  - image:   'r.example:5000/web:1.10@sha256:ab'\t<> é"),
        ("- - web # old <>\n", "- - r.example:5000/web:1.10@sha256:ab # old <>\n"),
        (
            "\"my image\": &a !!str \"\", <>\nb: *a\n",
            "\"my image\": &a !!str \"r.example:5000/web:1.10@sha256:ab\", <>\nb: *a\n",
        ),
        ("- --sidecar=web:1 <>\n", "- --sidecar=r.example:5000/web:1.10@sha256:ab <>\n"),
        ("- VERSION=1 <:tag>\n- WEB_TAG=1 <:tag>\n", "- VERSION=1.10 <:tag>\n- WEB_TAG=1.10@sha256:ab <:tag>\n"),
        (
            "repository: a <:name>\ntag: 1 <:tag>\n",
            "repository: r.example:5000/web <:name>\ntag: 1.10@sha256:ab <:tag>\n",
        ),
        ("tag: 1 <:tag>\ndigest: \"\"\n", "tag: 1.10@sha256:ab <:tag>\ndigest: \"\"\n"),
        ("tag: 1 <:tag-only>\nversion: '1' <:tag>\n", "tag: \"1.10\" <:tag-only>\nversion: '1.10' <:tag>\n"),
        (
            "- newTag: v1@sha256:00 <:tag>\n  # pinned\n  digest: <:digest>\n- name: b\n  newTag: v1 <:tag>\n",
            "- newTag: \"1.10\" <:tag>\n  # pinned\n  digest: sha256:ab <:digest>\n- name: b\n  newTag: 1.10@sha256:ab <:tag>\n",
        ),
        ("tag: a <:tag>\n---\ndigest: a <:digest>\n", "tag: 1.10@sha256:ab <:tag>\n---\ndigest: sha256:ab <:digest>\n"),
        ("patch: |\n  - value: a <:name>\n", "patch: |\n  - value: r.example:5000/web <:name>\n"),
        ("# image: a <>\nnote: 'see <>'\n", "# image: a <>\nnote: 'see <>'\n"),
    ];
    let encodings: [fn(&str) -> Vec<u8>; 5] = [
        |text| text.into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', "\r").into(),
        |text| format!("\u{feff}{}", text.trim_end()).into(),
        |text| [b"# caf\xe9\n", text.as_bytes()].concat(),
    ];
    for (before, after) in cases {
        for encode in encodings {
            let (before, after) = (encode(&marked(before)), encode(&marked(after)));
            let rewritten = rewrite(&before, &image("1.10"));
            assert_eq!(rewritten.escape_ascii().to_string(), after.escape_ascii().to_string());
            assert_eq!(markers::scan(&before).unusable, []);
            assert_eq!(rewrite(&after, &image("1.10")), after);
            assert!(markers::differ_only_in_values(&before, &after), "{}", before.escape_ascii());
            assert!(!markers::differ_only_in_values(&before, &[&after[..], b"\nx: 1"].concat()));
        }
    }
}

#[test]
fn a_flux_marker_writes_what_flux_would() {
    for (before, tag, after) in [
        ("tag: 1.4.0 <:tag>", "1.5.0", "tag: 1.5.0 <:tag>"),
        ("- WEB_TAG=1 <:tag>", "1.5.0", "- WEB_TAG=1.5.0 <:tag>"),
        ("image: web:1.4.0 <>", "1.5.0", "image: r.example:5000/web:1.5.0 <>"),
        ("image: web:1.4.0@sha256:00 <>", "1.5.0", "image: r.example:5000/web:1.5.0@sha256:ab <>"),
        ("image: web:latest <>", "latest", "image: r.example:5000/web:latest@sha256:ab <>"),
        ("a: b <:name>\nd: c <:digest>", "1.5.0", "a: r.example:5000/web <:name>\nd: sha256:ab <:digest>"),
        // A digest that is already beside a tag goes with that tag.
        ("tag: 1.4.0@sha256:00 <:tag>", "1.5.0", "tag: 1.5.0 <:tag>"),
        ("tag: 1.5.0@sha256:00 <:tag>", "1.5.0", "tag: 1.5.0@sha256:ab <:tag>"),
    ] {
        assert_eq!(String::from_utf8(rewrite(flux(before).as_bytes(), &image(tag))).unwrap(), flux(after));
        let marks = markers::scan(flux(after).as_bytes()).marks;
        assert!(marks.iter().all(|mark| !mark.is_outdated(&image(tag))), "{after} needs no commit");
    }
}

#[test]
fn a_revert_is_found_when_only_one_side_has_a_digest() {
    for (before, after, expected) in [
        ("tag: '2' <:tag>", "tag: 1@sha256:00 <:tag>", Some(Effect::Replaced)),
        ("tag: 1@sha256:00 <:tag>", "tag: '2' <:tag>", Some(Effect::Applied)),
        ("a: w:2@sha256:ab <>", "a: w:1 <>", Some(Effect::Replaced)),
        ("a: w:2 <>", "a: w:1 <>", Some(Effect::Replaced)),
        ("a: w:2@sha256:00 <>", "a: w:1 <>", None),
    ] {
        let scans = [before, after].map(|text| markers::scan(flux(text).as_bytes()));
        let [old, new] = [&scans[0], &scans[1]].map(|scan| scan.marks.iter().collect::<Vec<&Mark>>());
        assert_eq!(reverts::effect(&old, &new, &image("2")), expected, "{before} to {after}");
    }
}

#[test]
fn reports_markers_that_it_cannot_use() {
    for (text, expected) in [
        ("image: {tag: 1} <:tag>", "single value"),
        ("images: [a] <>", "single value"),
        ("image: | <>\n  a", "single value"),
        ("image: <>\n  tag: 1", "single value"),
        ("images: <>\n- a", "single value"),
        ("<>\nimage: a", "single value"),
        ("image: *web <>", "alias"),
        ("image: ${registry}/web:1 <>", "variable"),
        ("image: \"{{ .Values.image }}\" <>", "template"),
        ("image: a <:app:version>", "malformed"),
        ("image: a # {$imagepolicy: web}", "malformed"),
        ("newTag: v1 <:tag>\ndigest: sha256:00", "mark it with :digest"),
        ("image: a <>\nsops:\n  mac: ENC[AES256_GCM,data:aGk=,iv:aGk=,tag:aGk=,type:str]", "SOPS"),
    ] {
        let scan = markers::scan(marked(text).as_bytes());
        assert_eq!((scan.marks.len(), scan.unusable.len()), (0, 1), "{text}: {scan:?}");
        assert!(scan.unusable[0].line == 1 && scan.unusable[0].message.contains(expected), "{text}: {scan:?}");
    }
    let wide: Vec<u8> = marked("image: a <>").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(markers::scan(&wide).unusable[0].message.contains("UTF-8"));
}

#[test]
fn a_tag_stays_a_string() {
    for tag in ["1.10", "1e3", "1", "010", "0x1f", "1_000", "true", "No", "y", "null", "2026-01-02", "1234e56"] {
        let rewritten = rewrite(marked("version: a <:tag>").as_bytes(), &image(tag));
        assert_eq!(String::from_utf8(rewritten).unwrap(), marked(&format!("version: \"{tag}\" <:tag>")));
    }
    assert_eq!(
        rewrite(marked("version: a <:tag>").as_bytes(), &image("1.2.3")),
        marked("version: 1.2.3 <:tag>").as_bytes()
    );
    for tag in ["", "a b", "a\nb: c", "a\"", "-a", "a#"] {
        assert!(!image(tag).is_valid(), "{tag:?}");
    }
}

#[test]
fn a_namespace_selects_among_policies_of_one_name() {
    let policies: BTreeSet<String> = ["web", "prod-web", "api-v2"].map(str::to_owned).into();
    let cases = [("web:tag", Some("web")), ("test:web", Some("web")), ("prod:web:name", Some("prod-web"))];
    for (marker, expected) in cases.into_iter().chain([("a:api.v2", Some("api-v2")), ("prod:db", None)]) {
        let scan = markers::scan(format!("a: b #{{ \"$imagepolicy\":\"{marker}\" }}").as_bytes());
        assert_eq!(scan.marks[0].policy.resolve(&policies), expected, "{marker}");
    }
}

#[test]
fn a_revert_replaces_the_tag_and_digest() {
    for (before, after, expected) in [
        ("a: w:2@sha256:ab <>", "a: w:1 <>", Some(Effect::Replaced)),
        ("a: w:2@sha256:ab <>", "a: w:2 <>", Some(Effect::Replaced)),
        ("a: w:1 <>", "a: w:2@sha256:ab <>", Some(Effect::Applied)),
        ("a: w:2@sha256:ab <>\nb: w:1 <>", "b: w:1 <>", None),
        ("a: w:2@sha256:ab <>", "a: w:2@sha256:ab <>\nb: w:1 <>", None),
        ("version: '2' <:tag>", "version: '1' <:tag>", Some(Effect::Replaced)),
        ("tag: '2' <:tag>\nd: sha256:ab <:digest>", "tag: '1' <:tag>\nd: sha256:ab <:digest>", Some(Effect::Replaced)),
        // Another build of the same tag was reverted.
        ("v: '2' <:tag>\na: w:2@sha256:00 <>", "v: '1' <:tag>\na: w:1 <>", None),
    ] {
        let scans = [before, after].map(|text| markers::scan(marked(text).as_bytes()));
        let [old, new] = [&scans[0], &scans[1]].map(|scan| scan.marks.iter().collect::<Vec<&Mark>>());
        assert_eq!(reverts::effect(&old, &new, &image("2")), expected, "{before} to {after}");
    }
}

#[test]
fn derives_the_pull_request_api_from_the_repository() {
    for (forge, origin, path, api, expected) in [
        (Forge::GitHub, "https://github.com", "a/b.git", None, "https://api.github.com/repos/a/b/pulls"),
        (Forge::GitHub, "https://h", "a/b/", None, "https://h/api/v3/repos/a/b/pulls"),
        (Forge::Gitea, "https://h:3000", "git/a/b", None, "https://h:3000/git/api/v1/repos/a/b/pulls"),
        (Forge::GitLab, "https://h", "a/b/c.git", None, "https://h/api/v4/projects/a%2Fb%2Fc/merge_requests"),
        (
            Forge::GitLab,
            "https://h",
            "git/a/b",
            Some("https://h/git/api/v4"),
            "https://h/git/api/v4/projects/a%2Fb/merge_requests",
        ),
    ] {
        let requests = PullRequests::new(forge, origin, path, api, ["images", "main"]).unwrap();
        assert_eq!(requests.create(&[("web".to_owned(), image("1"))].into()).url, expected);
    }
}

proptest! {
    #[test]
    fn any_tag_reads_back_as_itself(tag in "[0-9a-fxonyEN_][0-9a-fxonlE_.-]{0,6}") {
        let rewritten = rewrite(marked("version: a <:tag>").as_bytes(), &image(&tag));
        prop_assert_eq!(yaml::read(&rewritten).unwrap()[0].root.to_json()["version"].clone(), tag);
    }

    #[test]
    fn rewriting_any_text_is_idempotent(text in "([-:#&!*'\"=,é \t\r\n]|tag|a: |- | <>| <:tag>| <:digest>){0,12}") {
        let once = rewrite(marked(&text).as_bytes(), &image("1"));
        prop_assert_eq!(rewrite(&once, &image("1")), once);
    }
}
