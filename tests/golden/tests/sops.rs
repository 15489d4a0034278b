//! Compares Drover's decryption with the real `sops`, on files that it encrypts during the test.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

use hub_cli::secret::config::Config;
use hub_cli::secret::recipients::ClusterKeys;
use hub_desired::source::encrypted::{self, Format};
use hub_desired::source::yaml;
use hub_render::worktree::{SourceRole, Worktree};
use proto_sops::{EncryptedFile, Error, JsonStyle, KeyError, KeyRing, Plaintext};
use serde_json::Value as Json;
use tests_tools::sops::{self, AgeKey};

const YAML: &str = r#"# A comment
zebra: hunter2 # inline
data:
  # public
  on: "yes"
  empty: ""
  nothing: null
  lines: |
    first
    "second" ${VARIABLE} ü
  numbers: [1, -7, 2.5, 1.0, 1e21, 0.0000001, 9007199254740993]
  flags: [true, false]
list:
  # before an item
  - one
  - nested: [[a, b], {}, []]
    at: 2026-01-02T03:04:05Z
plain_unencrypted:
  day: 2026-01-02
  values: [1, 2.5, 1e21, true, yes, "0644", 0644, "", null]
token_secret: abc
---
second: {data: {key: value}, 'a:b': c}
"#;

fn read(text: &str) -> Result<EncryptedFile, Error> {
    let (_, file) = encrypted::read(text.as_bytes()).unwrap()?;
    // The spoke receives the file as canonical JSON, which sorts keys.
    Ok(serde_json::from_value(serde_json::to_value(file).unwrap()).unwrap())
}

fn decrypt(text: &str, key: &AgeKey) -> Result<Plaintext, Error> {
    read(text)?.decrypt(&KeyRing::parse(&key.file).unwrap())
}

fn parsed(bytes: &[u8]) -> Vec<Json> {
    yaml::read(bytes).unwrap().iter().map(|document| document.root.to_json()).collect()
}

#[test]
#[ignore = "needs sops"]
fn yaml_decrypts_as_sops_does_under_every_rule() {
    let key = AgeKey::generate().unwrap();
    let rules = [
        "",
        "encrypted_regex: '^(data|stringData)$'",
        "encrypted_regex: '(?i)^DATA\\w*$'",
        "unencrypted_regex: '^(list|zebra)$'",
        "encrypted_suffix: _secret",
        "unencrypted_suffix: ta",
        "encrypted_comment_regex: public",
        "unencrypted_comment_regex: public",
        "mac_only_encrypted: true",
    ];
    for rule in rules {
        let config = format!("creation_rules:\n- key_groups: [{{age: [{}]}}]\n  {rule}\n", key.recipient);
        let text = sops::encrypt_with_config("file.yaml", YAML, &config).unwrap();
        let ours = decrypt(&text, &key).expect(rule).to_yaml();
        // sops cannot always verify its own files with a comment in a list, so the original is the reference.
        let original = YAML.replace("day: 2026-01-02", "day: 2026-01-02T00:00:00Z").replace("  on:", "  'on':");
        assert_eq!(parsed(ours.as_bytes()), parsed(original.replace(" yes,", " 'yes',").as_bytes()), "{rule}");
        assert!(decrypt(&text.replace('\n', "\r\n"), &key).is_ok(), "{rule}");
    }
}

#[test]
#[ignore = "needs sops"]
fn yaml_is_written_as_sops_prints_it() {
    let key = AgeKey::generate().unwrap();
    let usual = "plain|two words|10.0.0.1|1.2.3|5432|0644|0x1F|1e3|1_000|-1|.5|12:30|2026-01-02|true|No|null|~||a: b|a #b|a:|\
                 #a|*a|- a|-a|it's|'a|\"a| a|a |a\tb|a\\b|ü|😀|{a}|p@ss|https://h/p?q=1|a\nb|a\nb\n|a\n\n b\n\n|a \nb|a\r\nb";
    // Their spelling may differ from that of sops, but not their value.
    let unusual = " a\nb|\na|\n|\u{1}|\u{85}|\u{2028}|\u{feff}|<<|=|-|?|---|1e999|0b2|+.inf|tRuE|a\n\tb\n|0o7|1:2:3.5";
    for (texts, is_exact) in [(usual, true), (unusual, false)] {
        let texts: Vec<&str> = texts.split('|').collect();
        let nested = serde_json::json!([{"a": {"b": [[1, 2.5], [{"c": "x\ny\n"}]]}, "on": null}, {}, [], true]);
        let values = serde_json::json!({"list": texts, "nested": nested, "key: odd": {"text": "x\ny"}});
        let arguments = ["--input-type", "json", "--output-type", "yaml"];
        let text = sops::encrypt("file.yaml", values.to_string(), &key.recipient, &arguments).unwrap();
        let ours = decrypt(&text, &key).unwrap().to_yaml();
        assert_eq!(parsed(ours.as_bytes()), [values], "{ours}");
        if is_exact {
            assert_eq!(ours, String::from_utf8(key.decrypt("file.yaml", &text).unwrap()).unwrap());
        }
    }
}

#[test]
#[ignore = "needs sops"]
fn other_formats_decrypt_to_the_bytes_that_sops_prints() {
    let key = AgeKey::generate().unwrap();
    let json = r#"{"z": "x", "a": [1, 2.5, true, null, "", {"k": "ü\n"}], "e": {}, "n_unencrypted": [3, 0.25]}"#;
    let ini = "top = 1\n[db]\npassword = `a#b`\nu = \" x \"\nempty =\nn_unencrypted = `c;d`\n\
               m_unencrypted = \"\"\"a\nb\"\"\"\n[other]\nk = v\n";
    let cases: [(&str, &[u8], Format); 5] = [
        ("file.json", json.as_bytes(), Format::Json),
        ("file.env", b"Z=a=b\nEMPTY=\nLINES=one\\ntwo\nX_unencrypted=\"q\"\n", Format::Dotenv),
        ("file.ini", ini.as_bytes(), Format::Ini),
        ("file.bin", b"\x00\xff\xfe binary\n", Format::Json),
        ("file.pem", b"-----BEGIN\ntext\n", Format::Json),
    ];
    for (name, content, format) in cases {
        let text = sops::encrypt(name, content, &key.recipient, &[]).unwrap();
        assert_eq!(encrypted::read(text.as_bytes()).unwrap().unwrap().0, format);
        let plaintext = decrypt(&text, &key).expect(name);
        let ours = match name {
            "file.json" => plaintext.to_json_text(JsonStyle::Minimal).into_bytes(),
            "file.env" => plaintext.to_dotenv().into_bytes(),
            "file.ini" => plaintext.to_ini().into_bytes(),
            _ => plaintext.to_binary().unwrap(),
        };
        assert_eq!(ours.escape_ascii().to_string(), key.decrypt(name, &text).unwrap().escape_ascii().to_string());
    }
    let commented = sops::encrypt("file.env", "# note\nA=b\n", &key.recipient, &[]).unwrap();
    assert_eq!(decrypt(&commented, &key).unwrap().to_dotenv(), "A=b\n");
    assert!(encrypted::read(b"a: b\n# ENC[AES256_GCM,data:x]\n").is_none());
}

#[test]
#[ignore = "needs sops"]
fn every_alteration_is_detected_without_showing_plaintext() {
    let key = AgeKey::generate().unwrap();
    let plain = "name: login\ndata:\n  a: hunter2\n  b: hunter3\n";
    let text = sops::encrypt_secrets(plain, &key.recipient).unwrap();
    let other = sops::encrypt_secrets(plain, &key.recipient).unwrap();
    let line = |text: &str, start: &str| text.lines().find(|l| l.trim().starts_with(start)).unwrap().to_owned() + "\n";
    let (a, b) = (line(&text, "a: "), line(&text, "b: "));
    let altered = [
        text.replace("name: login", "name: other"),
        text.replace(&b, ""),
        text.replace(&format!("{a}{b}"), &format!("{b}{a}")),
        text.replace(" b: ", " c: "),
        text.replace(&a, &line(&other, "a: ")),
        text.replace(&a, "    a: hunter2\n"),
        text.replace(&a, &a.replace("type:str", "type:int")),
        text.replace("lastmodified: \"2", "lastmodified: \"1"),
        text.replace("    mac: ", "    mac_only_encrypted: true\n    mac: "),
        format!("{text}---\nadded: document\n"),
    ];
    for (index, text) in altered.iter().enumerate() {
        let error = decrypt(text, &key).unwrap_err();
        assert!(matches!(error, Error::Altered(_)), "{index}: {error}");
        assert!(!format!("{error} {error:?}").contains("hunter"), "{error}");
    }
    assert!(matches!(read(&format!("{text}---\n{other}")), Err(Error::Malformed(_))));

    let arguments = ["--mac-only-encrypted", "--encrypted-regex", "^data$"];
    let lenient = sops::encrypt("file.yaml", plain, &key.recipient, &arguments).unwrap();
    assert!(decrypt(&lenient.replace("name: login", "name: other"), &key).is_ok());
    assert!(matches!(decrypt(&lenient.replace("data:\n", "data:\n    c: added\n"), &key), Err(Error::Altered(_))));
}

#[test]
#[ignore = "needs sops"]
fn keys_and_key_services_have_distinct_errors() {
    let (key, other) = (AgeKey::generate().unwrap(), AgeKey::generate().unwrap());
    let quantum = AgeKey::generate_with(&["-pq"]).unwrap();
    let text = sops::encrypt("file.yaml", "a: b\n", &format!("{},{}", key.recipient, quantum.recipient), &[]).unwrap();
    assert!(decrypt(&text, &quantum).is_ok());
    assert_eq!(read(&text).unwrap().decrypt(&KeyRing::default()).unwrap_err(), Error::NoKey);
    assert_eq!(decrypt(&text, &other).unwrap_err(), Error::NotARecipient { keys: vec![other.recipient.clone()] });

    let ring = KeyRing::parse(&format!("\u{feff}{}\r\n\n{}", other.file, key.file)).unwrap();
    assert!(read(&text).unwrap().decrypt(&ring).is_ok());
    assert!(ring.recipients().iter().all(|recipient| proto_sops::is_recipient(recipient)));
    assert!(!format!("{ring:?}").contains("SECRET"));
    assert_eq!(KeyRing::parse("# nothing\n"), Err(KeyError::Empty));
    assert_eq!(KeyRing::parse(&format!("#\n{}", key.recipient)), Err(KeyError::Invalid(2)));
    assert_eq!(KeyRing::parse("AGE-PLUGIN-YUBIKEY-1X"), Err(KeyError::Unsupported(1)));

    for (section, service) in [("kms", "AWS KMS"), ("pgp", "PGP"), ("hc_vault", "HashiCorp Vault")] {
        let only = text.replace("    age:\n", &format!("    {section}:\n"));
        assert_eq!(decrypt(&only, &key).unwrap_err(), Error::UnsupportedKeyService(service.into()));
        let beside = text.replace("    age:\n", &format!("    {section}:\n        - enc: x\n    age:\n"));
        assert!(decrypt(&beside, &key).is_ok());
    }
    let groups =
        format!("creation_rules:\n- key_groups: [{{age: [{}]}}, {{age: [{}]}}]\n", key.recipient, other.recipient);
    let shared = sops::encrypt_with_config("file.yaml", "a: b\n", &groups).unwrap();
    assert!(decrypt(&shared, &key).unwrap_err().to_string().contains("Shamir"));
}

#[test]
#[ignore = "needs sops"]
fn merge_keys_are_resolved_after_decryption() {
    let key = AgeKey::generate().unwrap();
    let plain = "a: &a {x: 1, password: p}\nb: &b {<<: *a, x: 2}\nc: [{password: q, <<: [*b, *a], z: 3}]\n";
    let merged = serde_json::json!([{"password": "q", "x": 2, "z": 3}]);
    for arguments in [&[][..], &["--encrypted-regex", "^password$"], &["--encrypted-regex", "^z$"]] {
        let text = sops::encrypt("file.yaml", plain, &key.recipient, arguments).unwrap();
        let plaintext = decrypt(&text, &key).unwrap();
        assert_eq!(plaintext.to_yaml(), String::from_utf8(key.decrypt("file.yaml", &text).unwrap()).unwrap());
        assert_eq!(plaintext.documents()[0].to_json()["c"], merged);
        let altered = text.replace("    !!merge <<:\n        x: ", "    !!merge <<:\n        w: 0\n        x: ");
        assert!(matches!(decrypt(&altered, &key), Err(Error::Altered(_))));
    }
    let json = sops::encrypt("file.json", r#"{"<<": {"a": "b"}}"#, &key.recipient, &[]).unwrap();
    assert_eq!(decrypt(&json, &key).unwrap().documents()[0].to_json()["<<"]["a"], "b");
}

#[test]
#[ignore = "needs sops"]
fn file_that_verifies_when_merged_keeps_its_released_form() {
    let key = AgeKey::generate().unwrap();
    let text = sops::encrypt_secrets("a: &a {x: 1}\nb: {<<: *a, z: 2}\ndata: {k: v}\n", &key.recipient).unwrap();
    let expanded = text.replace("!!merge <<:\n        x: 1", "x: 1");
    assert_ne!(text, expanded);
    assert_eq!(read(&text), read(&expanded));
    assert!(serde_json::to_string(&read(&text).unwrap()).unwrap().starts_with(r#"{"documents":"#));
    assert!(decrypt(&text, &key).is_ok());
}

#[test]
#[ignore = "needs sops"]
fn exact_json_has_the_bytes_of_sops_and_the_default_is_unchanged() {
    let key = AgeKey::generate().unwrap();
    let json = r#"{"a<": "x&y>\u2028\b\\u0026", "n": [0, -1e21, 1.5e-7, 1e20, 0.000001, 12345678901234567890]}"#;
    let text = sops::encrypt("file.json", json, &key.recipient, &[]).unwrap();
    let plaintext = decrypt(&text, &key).unwrap();
    let expected = String::from_utf8(key.decrypt("file.json", &text).unwrap()).unwrap();
    assert_eq!(plaintext.to_json_text(JsonStyle::Exact), expected);
    assert!(plaintext.to_json_text(JsonStyle::Minimal).contains(r#""a<": "x&y>"#));
}

#[test]
#[ignore = "needs sops"]
fn lastmodified_may_be_respelled_as_sops_allows() {
    let key = AgeKey::generate().unwrap();
    let text = sops::encrypt("file.yaml", "a: b\n", &key.recipient, &[]).unwrap();
    for (end, is_valid) in [("+00:00", true), ("-00:00", true), (".25Z", true), ("+01:00", false)] {
        let text = text.replace("Z\"\n", &format!("{end}\"\n"));
        assert_eq!(
            (decrypt(&text, &key).is_ok(), key.decrypt("file.yaml", &text).is_ok()),
            (is_valid, is_valid),
            "{end}"
        );
    }
}

#[test]
#[ignore = "needs sops"]
fn only_ansible_variables_with_merge_keys_need_newer_spokes() {
    let (key, folder) = (AgeKey::generate().unwrap(), tempfile::tempdir().unwrap());
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    let head = "apiVersion: drover.dev/v1alpha1\nmetadata: {name: a}\nkind:";
    let spec = "{targets: [{selector: {}}], render: {ansible: {playbook: site.yml, encryptedVars: [vars.yml]}}}";
    write("drover.yaml", &format!("{head} Cluster\n---\n{head} Bundle\nspec: {spec}\n"));
    write("site.yml", "- hosts: all\n");
    for (vars, rules) in [("a: &a {x: 1}\nb: *a\n", 3), ("a: &a {x: 1}\nb: {<<: *a}\n", 5)] {
        write("vars.yml", &sops::encrypt("vars.yml", vars, &key.recipient, &[]).unwrap());
        let tree = Worktree::load(folder.path(), &SourceRole::default(), &hub_render::Renderer::default()).unwrap();
        let (content, _) = &tree.goals().bundles["main/a"].pairs[0];
        assert_eq!(tree.rendered("main/a", &content.variant).unwrap().variant.settings.apply_rules, rules);
    }
}

fn cluster(name: &str, state: &'static str) -> ClusterKeys {
    ClusterKeys { cluster: name.into(), state, recipient: Some(format!("age1{name}")), shared: Vec::new() }
}

fn rekeyed(text: &str, rule: Option<&str>) -> anyhow::Result<String> {
    let mut config = Config::new(text);
    config.mark(rule, "env=prod")?;
    config.fill("env=prod", &[cluster("shop", "active"), cluster("lost", "revoked")])?;
    Ok(config.text())
}

#[test]
fn rekey_edits_every_usual_form_of_a_rule() {
    let block = |pad: &str| {
        format!("{pad}# BEGIN drover clusters: env=prod\n{pad}- age1shop # shop\n{pad}# END drover clusters\n")
    };
    let (two, four, six) = (block("  "), block("    "), block("      "));
    let list = format!("- age:\n    - age1ada\n    - age1bob\n{four}");
    let cases = [
        ("- age: age1ada,age1bob", list.clone()),
        ("- age: 'age1ada, age1lost,age1bob'\n", list.clone()),
        ("- age: >-\n    age1ada,\n    age1bob\n", list.clone()),
        ("- age: [\n    age1ada,\n    \"age1bob\"\n  ]\n", list.clone()),
        ("- age: [*ada] # Ada\n  pgp: X\n", format!("- age: # Ada\n    - *ada\n{four}  pgp: X\n")),
        ("- age:\n  - *ada # Ada\n  - age1shop\n\n# End.\n", format!("- age:\n  - *ada # Ada\n{two}\n# End.\n")),
        ("- pgp: >-\n    X\n", format!("- pgp: >-\n    X\n  age:\n{four}")),
        ("- key_groups:\n    - age:\n      - *ada\n", format!("- key_groups:\n    - age:\n      - *ada\n{six}")),
        ("- age:\n  # BEGIN drover clusters: a=b\n  - age1old\n  # END drover clusters\n", format!("- age:\n{two}")),
    ];
    let file = |rules: &str| format!("# Keys.\nkeys: [&ada age1ada]\ncreation_rules:\n{rules}");
    for (before, after) in cases {
        assert_eq!(rekeyed(&file(before), None).expect(before), file(&after));
        assert_eq!(rekeyed(&file(&after), None).expect(before), file(&after));
        let windows = |text: &str| file(text).replace('\n', "\r\n");
        assert_eq!(rekeyed(&windows(before), None).expect(before), windows(&after));
    }
    let rules = "- path_regex: a/\n  age: age1ada\n- path_regex: b/\n  age: age1ada\n";
    let second = format!("- path_regex: a/\n  age: age1ada\n- path_regex: b/\n  age:\n    - age1ada\n{four}");
    assert_eq!(rekeyed(&file(rules), Some("b/")).unwrap(), file(&second));

    let refused = [
        (rules, "--rule: \"a/\", \"b/\""),
        ("- {age: age1ada}\n", "cannot edit this rule"),
        ("- age: &all age1ada\n", "cannot edit this rule"),
        ("- key_groups: [{age: [age1ada]}, {age: [age1bob]}]\n", "several key groups"),
        ("- age:\n  # BEGIN drover clusters: a=b\n  - age1ada\n", "has no `# END drover clusters`"),
        ("- [", "line "),
        ("", "no creation_rules"),
    ];
    for (rules, cause) in refused {
        let error = format!("{:#}", rekeyed(&file(rules), None).unwrap_err());
        assert!(error.contains(cause), "{error}");
    }
}
