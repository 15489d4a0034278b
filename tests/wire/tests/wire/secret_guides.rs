//! Follows the guides for Secrets, encrypted values and Ansible in one repository, and searches Git for plaintext.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value as Json, json};
use tests_tools::fleet::Backend;

use crate::sops_user::{CHART, User};

const SECRETS: &str = include_str!("../../../../docs/guides/secrets.md");
const VALUES: &str = include_str!("../../../../docs/guides/encrypted-values.md");
const ANSIBLE: &str = include_str!("../../../../docs/guides/ansible.md");
/// The start of every secret, including the one in the guide. Six bytes, so that their base64 starts alike too.
const MARKER: &str = "hunter";
const VARIABLES: &str = "base: &base {user: app, password: hunter3}\ndatabase: {<<: *base, user: admin}\n";
const PUSH: &str = "drover lint; git add -A; git commit -m Change; git push";

/// The first code block of a page that contains `text`.
fn block<'a>(page: &'a str, text: &str) -> Result<&'a str> {
    let mut blocks = page.split("\n```").skip(1).step_by(2).filter_map(|block| Some(block.split_once('\n')?.1));
    blocks.find(|block| block.contains(text)).with_context(|| format!("no code block has {text:?}"))
}

/// Adds the page's rule last, where an earlier rule that is too broad would hide it.
fn add_rule(user: &User, page: &str, hub_key: &str) -> Result<()> {
    let (head, rule) = block(page, "creation_rules:")?.split_once('\n').context("no rule")?;
    let rule = rule.replace("age1... # your key", &user.key.recipient).replace("age1... # the hub's key", hub_key);
    let before = user.read(".sops.yaml").unwrap_or(format!("{head}\n"));
    user.write(".sops.yaml", &format!("{before}{rule}\n"))
}

fn follow_secrets(user: &User) -> Result<()> {
    // kubectl needs no server here, but without a context it would assume one on localhost:8080.
    let context = "kubectl config set-cluster none --server http://127.0.0.1:$(cat ~/hub/port)
        kubectl config set-context none --cluster none; kubectl config use-context none";
    user.shell(context, 0)?;
    add_rule(user, SECRETS, "")?;
    user.bundle("shop", json!({"namespace": "shop"}))?;
    user.shell(block(SECRETS, "--from-literal password=hunter")?, 0)?;
    user.wait_applied("paris", "shop")
}

fn follow_values(user: &mut User) -> Result<()> {
    let printed = user.shell(&format!("cd ~\n{}", block(VALUES, "age-keygen")?), 0)?;
    let hub_key = printed.split_whitespace().find(|word| word.starts_with("age1")).context("no public key")?;
    let folder = user.fleet.dir().join("credentials").display().to_string();
    let flags = block(VALUES, "drover-hub run")?.split_whitespace().skip_while(|word| *word != "--credentials-dir");
    user.fleet.hub_args(&flags.map(|word| if word == "credentials" { &folder } else { word }).collect::<Vec<_>>());
    user.fleet.use_renderers()?;
    user.fleet.kill_hub();
    user.fleet.start_hub()?;

    add_rule(user, VALUES, hub_key)?;
    user.bundle("web", serde_saphyr::from_str::<Json>(block(VALUES, "valuesFiles")?)?["spec"].take())?;
    user.write("web/Chart.yaml", CHART)?;
    let data = "stringData: {password: {{ required \"not merged\" .Values.database.password }}}";
    user.write("web/templates/a.yaml", &format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: web}}\n{data}\n"))?;
    for name in ["secrets.yaml", "secrets-eu.yaml"] {
        user.write(&format!("web/{name}"), VARIABLES)?;
        user.shell(&block(VALUES, "-i web/")?.replace("secrets.yaml", name), 0)?;
    }
    user.bundle("db", json!({}))?;
    user.write("db/kustomization.yaml", block(VALUES, "secretGenerator:")?)?;
    user.write("db/database.env", "PASSWORD=hunter4\n")?;
    user.write("db/tls.key", "hunter5\n")?;
    user.shell(&format!("{}\n{PUSH}", block(VALUES, "-i db/")?), 0)?;
    ["web", "db"].iter().try_for_each(|bundle| user.wait_applied("paris", bundle))
}

fn follow_ansible(user: &mut User) -> Result<()> {
    user.fleet.join("tills", Backend::Ansible(Vec::new()))?;
    user.key_of("tills")?;
    add_rule(user, ANSIBLE, "")?;
    user.bundle("tills", json!({"render": serde_saphyr::from_str::<Json>(block(ANSIBLE, "encryptedVars:")?)?}))?;
    let out = user.fleet.dir().join("login");
    let task = json!({"copy": {"dest": out, "content": "{{ database.user }}:{{ database.password }}"}});
    user.write("tills/site.yml", &json!([{"hosts": "all", "gather_facts": false, "tasks": [task]}]).to_string())?;
    user.write("tills/secrets.yml", VARIABLES)?;
    user.shell(&format!("{}\n{PUSH}", block(ANSIBLE, "sops encrypt")?), 0)?;
    user.wait_applied("tills", "tills")?;
    assert_eq!(fs::read_to_string(out)?, "admin:hunter3");
    Ok(())
}

#[test]
#[ignore = "needs Ansible and Helm"]
fn three_guides_in_one_repository_leave_no_plaintext_in_git() -> Result<()> {
    let mut user = User::new()?;
    let setup = "git config user.name Test; git config user.email test@example.com
        git init --bare ~/origin.git; git remote add origin ~/origin.git; git push -u origin main";
    user.shell(setup, 0)?;
    user.fleet.start_hub()?;
    user.fleet.join_all(&["paris"])?;
    user.key_of("paris")?;
    follow_secrets(&user)?;
    follow_values(&mut user)?;
    follow_ansible(&mut user)?;

    user.fleet.join_all(&["tokyo"])?;
    user.key_of("tokyo")?;
    user.shell(block(SECRETS, "rekey --dry-run")?, 0)?;
    assert_eq!(user.shell("git diff --name-only", 0)?, ".sops.yaml\nshop/login.sops.yaml\n");
    user.shell(PUSH, 0)?;
    ["shop", "web", "db"].iter().try_for_each(|bundle| user.wait_applied("tokyo", bundle))?;

    let history = user.shell("git -C ~/origin.git log --all --patch --text", 0)?;
    for file in ["shop/login.sops.yaml", "web/secrets.yaml", "db/database.env", "db/tls.key", "tills/secrets.yml"] {
        ensure!(history.contains(&format!("+++ b/{file}")), "{file} was not pushed");
    }
    ensure!(
        [MARKER, &STANDARD.encode(MARKER), "AGE-SECRET-KEY"].iter().all(|text| !history.contains(text)),
        "{history}"
    );
    Ok(())
}
