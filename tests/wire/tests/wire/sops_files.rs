//! Tests `lint`, `rekey` and limited spoke keys on files from the real sops.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use tests_tools::fleet::{Backend, Repo};
use tests_tools::sops::{self, AgeKey};

use crate::sops_user::{CHART, User};

const PLAYBOOK: &str = "- {hosts: all, gather_facts: false, tasks: [{assert: {that: password is defined}}]}\n";
const WITHHELD: &str = "the bundle's source may use none of its keys";
/// One file for each way in which a bundle reads SOPS files.
const FILES: [&str; 6] = ["plain/a.yaml", "db/a.yaml", "db/a.env", "db/a.json", "web/a.yaml", "tills/a.yml"];

/// It has a merge key with an override, and empty documents.
fn secret(name: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: {name}, labels: &l {{a: b}}, annotations: {{<<: *l, a: public}}}}\n\
         stringData: {{<<: {{password: hunter2}}}}\n---\n# A comment\n---\n"
    )
}

fn write_playbook(user: &User, name: &str) -> Result<()> {
    user.bundle(name, json!({"render": {"ansible": {"playbook": "site.yml", "encryptedVars": ["a.yml"]}}}))?;
    user.write(&format!("{name}/site.yml"), PLAYBOOK)
}

fn write_files(user: &User, encrypted_regex: &str) -> Result<()> {
    user.bundle("plain", json!({}))?;
    user.bundle("db", json!({}))?;
    user.write(
        "db/kustomization.yaml",
        "resources: [a.yaml]\nsecretGenerator: [{name: g, envs: [a.env], files: [a.json]}]\n",
    )?;
    user.bundle("web", json!({"render": {"helm": {"valuesFiles": ["a.yaml"]}}}))?;
    user.write("web/Chart.yaml", CHART)?;
    user.write("web/templates/a.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n")?;
    write_playbook(user, "tills")?;
    let map = r#"{"user": "public&", "password": "hunter2"}"#;
    let contents = [&*secret("plain"), &secret("db"), "user=public\npassword=hunter2\n", map, map, map];
    FILES.iter().zip(contents).try_for_each(|(path, text)| {
        user.write(
            path,
            &sops::encrypt(
                &path.replace('/', "-"),
                text,
                &user.key.recipient,
                &["--encrypted-regex", encrypted_regex],
            )?,
        )
    })
}

fn expect_defects(user: &User, text: &str) -> Result<()> {
    let lint = user.shell("drover lint", 1)?;
    let is_reported =
        |file: &&str| lint.lines().any(|line| line.starts_with(&format!("{file}: defect")) && line.contains(text));
    ensure!(FILES.iter().all(is_reported) && lint.contains(" 6 defects") && !lint.contains("hunter"), "{lint}");
    Ok(())
}

#[test]
#[ignore = "needs sops"]
fn file_with_nothing_encrypted_is_a_defect_in_every_engine() -> Result<()> {
    let user = User::new()?;
    write_files(&user, "^data$")?;
    let empty = "apiVersion: v1\nkind: Secret\nmetadata: {name: empty}\nstringData: {a: ''}\n";
    user.write("plain/empty.yaml", &sops::encrypt_secrets(empty, &user.key.recipient)?)?;
    expect_defects(&user, "encrypted_regex")?;
    ensure!(!user.shell("drover render plain --cluster paris", 1)?.contains("hunter"));
    Ok(())
}

#[test]
#[ignore = "needs sops"]
fn lint_finds_hand_edits_with_a_key_and_names_a_repair_that_works() -> Result<()> {
    let user = User::new()?;
    write_files(&user, "^password$")?;
    FILES.iter().try_for_each(|file| user.write(file, &user.read(file)?.replace("public", "edited")))?;
    let lint = user.shell("XDG_CONFIG_HOME=~/none drover lint", 0)?;
    ensure!(lint.contains("Did not verify 6 encrypted files"), "{lint}");
    user.shell("XDG_CONFIG_HOME=~/none SOPS_AGE_KEY_FILE=~/config/sops/age/keys.txt drover lint", 1)?;
    let repair = "sops --ignore-mac --rotate -i FILE";
    expect_defects(&user, repair)?;
    user.shell(&FILES.map(|file| repair.replace("FILE", file)).join("\n"), 0)?;
    ensure!(!user.shell("drover lint", 0)?.contains("Did not verify"));
    Ok(())
}

#[test]
#[ignore = "needs sops"]
fn kustomization_selects_the_json_escapes_of_sops() -> Result<()> {
    let user = User::new()?;
    write_files(&user, "^password$")?;
    for (head, expected) in [("", "public&"), ("metadata: {annotations: {drover.dev/sops-json: exact}}", "u0026")] {
        let content = "resources: [a.yaml]\nconfigMapGenerator: [{name: g, files: [a.json]}]";
        user.write("db/kustomization.yaml", &format!("{head}\n{content}\n"))?;
        let rendered = user.shell("drover render db --cluster paris", 0)?;
        ensure!(rendered.contains(expected), "{rendered}");
    }
    Ok(())
}

#[test]
#[ignore = "needs sops"]
fn rekey_removes_only_its_own_keys_and_adds_none_to_other_files() -> Result<()> {
    let (mut user, other) = (User::new()?, AgeKey::generate()?.recipient);
    user.fleet.start_hub()?;
    user.fleet.join_all(&["paris", "tokyo"])?;
    let (own, paris, tokyo) = (&user.key.recipient, user.key_of("paris")?, user.key_of("tokyo")?);
    user.write(".sops.yaml", &format!("creation_rules:\n- encrypted_regex: ^(data|stringData)$\n  age: {own}\n"))?;
    user.write("login.yaml", &sops::encrypt_secrets(&secret("login"), own)?)?;
    user.write("values.yaml", &sops::encrypt("a.yaml", "a: b\n", &format!("{own},{other}"), &[])?)?;
    user.write("private.env", &sops::encrypt("a.env", "a=b\n", own, &[])?)?;
    user.fleet.repo.commit("Add files")?;
    let output = user.shell("drover secret rekey -l env=prod", 1)?;
    ensure!(output.contains(&format!("values.yaml gets no new keys: it stays encrypted for {other}")), "{output}");
    ensure!(output.contains("private.env gets no new keys: its rule is for Secret manifests"), "{output}");
    assert_eq!(user.shell("git diff --name-only", 0)?, ".sops.yaml\nlogin.yaml\n");

    let keys = || user.read("login.yaml").map(|text| [own, &other, &paris, &tokyo].map(|key| text.contains(key)));
    user.shell(&format!("rm values.yaml private.env; sops rotate -i --add-age {other} login.yaml"), 0)?;
    assert_eq!(keys()?, [true; 4]);
    let scope = "clusters: {selector: {matchLabels: {env: test}}}";
    user.write("ann.drover.yaml", &tests_wire::access::binding("ann", "viewer", "Operator ann", scope))?;
    user.fleet.repo.commit("Bind Ann")?;
    user.shell("drover operator create ann --role none --file ~/ann.json", 0)?;
    let whoami = || user.shell("drover --context ~/ann.json whoami", 0);
    tests_tools::fleet::wait_for_value("the binding", whoami, |text| text.contains("env=test"))?;
    ensure!(user.shell("drover --context ~/ann.json secret rekey", 1)?.contains("outside your scope"));
    assert_eq!(keys()?, [true; 4]);
    user.shell("drover cluster revoke tokyo", 0)?;
    let list = || user.fleet.drover(&["secret", "recipients"]);
    tests_tools::fleet::wait_for_value("the revocation", list, |text| text.contains("revoked"))?;
    user.shell("drover secret rekey", 1)?;
    assert_eq!(keys()?, [true, true, true, false]);
    user.shell(&format!("drover secret rekey --remove {other},{own}"), 0)?;
    assert_eq!(keys()?, [true, false, true, false]);
    Ok(())
}

#[test]
#[ignore = "needs sops and Kustomize"]
fn spoke_decrypts_only_for_the_sources_of_a_key() -> Result<()> {
    let (mut user, root, team) = (User::new()?, AgeKey::generate()?, AgeKey::generate()?);
    let (file, limit) = (user.fleet.dir().join("keys"), format!("--age-key-sources={}=team", team.recipient));
    fs::write(&file, format!("{}{}", root.file, team.file))?;
    let file = format!("--age-key-file={}", file.display());
    user.fleet.use_renderers()?;
    user.fleet.start_hub()?;
    user.fleet.spoke_args(&[&file, &limit, "--age-key-sources=own=main", "--age-key-sources=shared=other,main"]);
    user.fleet.join_all(&["paris"])?;
    user.fleet.spoke_args(&[&file, &limit]);
    user.fleet.join_all(&["tokyo"])?;
    let own = format!("{},{}", user.key_of("paris")?, user.key_of("tokyo")?);
    let copies = Repo::new(user.fleet.dir().join("team"))?;
    for (name, key) in [("own", &own), ("shared", &root.recipient), ("named", &team.recipient)] {
        let (declaration, manifest) = (format!("{name}/drover.yaml"), format!("{name}/a.yaml"));
        user.bundle(name, json!({"namespace": "root"}))?;
        user.write(
            &manifest,
            &sops::encrypt_secrets(&secret(name).replace("{name: ", "{namespace: root, name: "), key)?,
        )?;
        // The hub lets the team have these files decrypted, so only the spoke's limit is left.
        copies.write(&declaration, &user.read(&declaration)?.replace("root", "team"))?;
        copies.write(&format!("{name}/kustomization.yaml"), "namespace: team\nresources: [a.yaml]\n")?;
        copies.write(&manifest, &user.read(&manifest)?)?;
    }
    copies.commit("Copy the files")?;
    let head = "apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {name: team}\n";
    user.write(
        "team.drover.yaml",
        &format!("{head}spec: {{url: {}, may: {{namespaces: [root, team]}}}}\n", copies.dir().display()),
    )?;
    user.fleet.repo.commit("Add Secrets")?;
    ["main/own", "main/shared", "team/named"].iter().try_for_each(|bundle| user.wait_applied("paris", bundle))?;
    ["team/own", "team/shared", "main/named"]
        .iter()
        .try_for_each(|bundle| user.wait_explained("paris", bundle, WITHHELD))?;
    ["main/own", "main/shared"].iter().try_for_each(|bundle| user.wait_explained("tokyo", bundle, WITHHELD))
}

#[test]
#[ignore = "needs sops and Ansible"]
fn host_spoke_decrypts_only_for_the_sources_of_a_key() -> Result<()> {
    let mut user = User::new()?;
    let file = format!("--age-key-file={}/config/sops/age/keys.txt", user.fleet.dir().display());
    user.fleet.spoke_args(&[&file, "--age-key-sources=own=main", "--age-key-sources=shared=team"]);
    user.fleet.start_hub()?;
    user.fleet.join("tills", Backend::Ansible(Vec::new()))?;
    for (name, key) in [("own", &user.key_of("tills")?), ("shared", &user.key.recipient)] {
        write_playbook(&user, name)?;
        user.write(&format!("{name}/a.yml"), &sops::encrypt("a.yml", "password: hunter2\n", key, &[])?)?;
    }
    user.fleet.repo.commit("Add playbooks")?;
    user.wait_explained("tills", "shared", WITHHELD)?;
    user.wait_applied("tills", "own")
}

#[test]
#[ignore = "needs sops"]
fn lint_fails_on_files_that_their_rule_left_in_plain_text() -> Result<()> {
    let user = User::new()?;
    write_files(&user, "^password$")?;
    let rule = format!("encrypted_regex: ^(data|stringData)$\n  age: {}", user.key.recipient);
    user.write(".sops.yaml", &format!("creation_rules:\n- path_regex: a\\.yml$|a\\.env$\n  {rule}\n- {rule}\n"))?;
    ensure!(!user.shell("drover lint", 0)?.contains(".sops.yaml"));
    user.write("plain/a.yaml", &secret("plain"))?;
    user.write("db/a.env", "password=hunter2\n")?;
    user.write("web/a.yaml", "password: hunter2\npersistence: {data: {size: 1Gi}}\n")?;
    let lint = user.shell("sops encrypt -i web/a.yaml && drover lint", 1)?;
    for start in ["plain/a.yaml: defect: a rule", "db/a.env: defect: a rule", "web/a.yaml: defect: its rule"] {
        ensure!(lint.contains(start), "{lint}");
    }
    Ok(())
}

#[test]
#[ignore = "needs sops and Kustomize"]
fn lint_refuses_a_team_the_files_of_another_namespace() -> Result<()> {
    let user = User::new()?;
    let head = "apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {name: team}\n";
    let root = Repo::new(user.fleet.dir().join("root"))?;
    let spec = "{url: 'https://git.example.com/team.git', decryptionKey: team, may: {namespaces: [shop]}}";
    root.write("drover.yaml", &format!("{head}spec: {spec}\n"))?;
    user.shell(&format!("mv *.drover.yaml {}", root.dir().display()), 0)?;
    user.bundle("app", json!({"namespace": "shop"}))?;
    let lint = format!("drover lint --as team --root {}", root.dir().display());
    for (namespace, code) in [("bank", 1), ("shop", 0)] {
        let manifest = secret("login").replace("{name: ", &format!("{{namespace: {namespace}, name: "));
        user.write("app/a.yaml", &sops::encrypt_secrets(&manifest, &user.key.recipient)?)?;
        for kustomization in
            ["namespace: shop\nresources: [a.yaml]\n", "secretGenerator: [{name: g, files: [a.yaml]}]\n"]
        {
            user.write("app/kustomization.yaml", kustomization)?;
            let output = user.shell(&lint, code)?;
            ensure!(output.contains("is encrypted for another namespace") == (code == 1), "{output}");
        }
    }
    Ok(())
}
