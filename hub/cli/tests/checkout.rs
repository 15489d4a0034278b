//! Runs `drover plan` and `drover render` on temporary repositories.

use std::fs;
use std::process::{Command, Output};

use serde_json::{Value as Json, json};

struct Repo(tempfile::TempDir);

impl Repo {
    /// Commits one bundle that targets `clusters` clusters.
    fn new(clusters: usize, objects: &[Json]) -> Self {
        let repo = Self(tempfile::tempdir().unwrap());
        fs::create_dir(repo.0.path().join("app")).unwrap();
        repo.declare(&vec!["info"; clusters]);
        repo.set(objects);
        repo.run("git", "init -q -b main");
        repo.run("git", "add .");
        repo.run("git", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm base");
        repo
    }

    /// Declares one cluster for each value of the variable `level`.
    fn declare(&self, levels: &[&str]) {
        let document = |kind: &str, name: &str, spec: Json| json!({"apiVersion": "drover.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        let spec = json!({"path": "app", "namespace": "shop", "targets": [{"selector": {}}],
            "variables": {"cluster": {}, "level": {}}});
        let mut documents = vec![document("Bundle", "app", spec)];
        for (index, level) in levels.iter().enumerate() {
            documents.push(document("Cluster", &format!("c{index}"), json!({"variables": {"level": level}})));
        }
        self.write("drover.yaml", &documents);
    }

    fn set(&self, objects: &[Json]) {
        self.write("app/objects.yaml", objects);
    }

    fn write(&self, path: &str, documents: &[Json]) {
        let documents: Vec<String> = documents.iter().map(Json::to_string).collect();
        fs::write(self.0.path().join(path), documents.join("\n---\n")).unwrap();
    }

    fn output(&self, program: &str, arguments: &str) -> Output {
        let mut command = Command::new(program);
        // Inside a Git hook these would point at the developer's repository.
        command.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE").env_remove("GIT_WORK_TREE");
        command.current_dir(self.0.path()).args(arguments.split(' ')).output().unwrap()
    }

    fn run(&self, program: &str, arguments: &str) -> String {
        let output = self.output(program, arguments);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The output of a command that must exit with 1.
    fn refusal(&self, arguments: &str) -> String {
        let output = self.output(env!("CARGO_BIN_EXE_drover"), arguments);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn plan(&self, format: &str) -> String {
        self.run(env!("CARGO_BIN_EXE_drover"), &format!("plan --against main -o {format}"))
    }
}

fn config_map(name: &str, data: Json) -> Json {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data})
}

#[test]
fn plan_compares_with_the_upstream_branch() {
    let repo = Repo::new(1, &[config_map("settings", json!({"a": "old"}))]);
    let plan = || repo.output(env!("CARGO_BIN_EXE_drover"), "plan --exit-code");
    assert!(String::from_utf8_lossy(&plan().stderr).contains("no upstream branch"));
    repo.run("git", "remote add origin .");
    repo.run("git", "fetch -q origin");
    for (branch, upstream) in [("from-remote", "origin/main"), ("from-local", "main")] {
        repo.run("git", &format!("checkout -q -b {branch} --track {upstream}"));
        assert_eq!(plan().status.code(), Some(0), "{:?}", plan());
        repo.set(&[config_map("settings", json!({"a": "new"}))]);
        repo.run("git", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qam new");
        assert_eq!(plan().status.code(), Some(6));
    }
}

#[test]
fn plan_fails_for_the_manifests_that_a_change_leaves_unread() {
    let repo = Repo::new(1, &[config_map("a", json!({}))]);
    fs::create_dir(repo.0.path().join("new")).unwrap();
    repo.write("new/b.yaml", &[config_map("b", json!({}))]);
    repo.run("git", "mv app/objects.yaml app/objects.yam");
    let uncommitted = repo.refusal("plan --against main");
    repo.run("git", "add .");
    repo.run("git", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm slips");
    let committed = repo.refusal("plan --against HEAD^ --commit HEAD");
    for plan in [uncommitted, committed] {
        assert!(plan.contains("app/objects.yam: defect: looks like a manifest"), "{plan}");
        assert!(plan.contains("new: defect: no bundle reads the manifests of folder new"), "{plan}");
    }
    assert!(!repo.plan("text").contains("defect:"));
}

#[test]
fn plan_of_a_subdirectory_warns() {
    let repo = Repo::new(1, &[config_map("settings", json!({}))]);
    let warns = |source: &str| {
        let output = repo.output(env!("CARGO_BIN_EXE_drover"), &format!("plan --against main --source {source}"));
        String::from_utf8_lossy(&output.stderr).contains("lacks bundles or clusters")
    };
    assert_eq!([warns("."), warns("app")], [false, true]);
}

#[test]
fn lint_points_at_misspelt_variables_but_not_at_those_of_scripts() {
    let data = json!({"typo": "${levle|int} ${clustr.name}", "script": "${LEVEL} ${label} $${levl} ${level} ${levl"});
    let notes = Repo::new(1, &[config_map("settings", data)]).refusal("lint .");
    for hint in ["${levle} is not a listed variable; write ${level}", "write ${cluster.name}"] {
        assert!(notes.contains(hint), "{notes}");
    }
    assert_eq!(notes.matches("is not a listed").count(), 2, "{notes}");
}

#[test]
fn lint_refuses_the_cluster_variable_in_a_bundle_that_does_not_list_it() {
    let lint = |site: &str, variables: Json| {
        let repo = Repo::new(1, &[config_map("settings", json!({"site": site}))]);
        let spec = json!({"path": "app", "namespace": "shop", "targets": [{"selector": {}}], "variables": variables});
        let document = |kind: &str, spec: Json| json!({"apiVersion": "drover.dev/v1alpha1", "kind": kind, "metadata": {"name": "app"}, "spec": spec});
        repo.write("drover.yaml", &[document("Bundle", spec), document("Cluster", json!({}))]);
        String::from_utf8(repo.output(env!("CARGO_BIN_EXE_drover"), "lint .").stdout).unwrap()
    };
    let notes = lint("in ${cluster.name}", json!({}));
    assert!(notes.contains("${cluster.name} is not a listed variable; to fill it in, add `cluster: {}`"), "{notes}");
    assert!(lint("${cluster.labels.zone}", json!({})).contains("${cluster.labels.zone} is not a listed variable"));
    for notes in [lint("${cluster.name}", json!({"cluster": {}})), lint("$${cluster.name} ${cluster}", json!({}))] {
        assert!(!notes.contains("defect:"), "{notes}");
    }
}

#[test]
fn plan_rejects_a_policy_in_an_ignored_file_and_names_a_deleted_one() {
    let repo = Repo::new(1, &[config_map("settings", json!({}))]);
    let spec = json!({"waves": [{"approval": "required"}]});
    let policy = json!({"apiVersion": "drover.dev/v1alpha1", "kind": "RolloutPolicy", "metadata": {"name": "default"}, "spec": spec});
    repo.write("policy.drover.yaml", &[policy]);
    assert!(repo.plan("text").contains("policy: main/default now applies to 1 bundle: main/app"));
    repo.run("git", "add .");
    repo.run("git", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm policy");
    assert!(repo.plan("markdown").contains("no changes"));
    repo.run("git", "mv policy.drover.yaml policy.yaml");
    let output = repo.output(env!("CARGO_BIN_EXE_drover"), "plan --against main");
    let plan = String::from_utf8_lossy(&output.stdout);
    assert!(
        plan.contains("policy.yaml:1: defect: has declarations but is ignored")
            && plan.contains("main/app is held")
            && !plan.contains("no longer apply"),
        "{plan}"
    );
    assert_eq!(output.status.code(), Some(1));
    repo.run("git", "rm -qf policy.yaml");
    for format in ["text", "markdown"] {
        let plan = repo.plan(format);
        assert!(plan.contains("approvals of main/default no longer apply") && !plan.contains("no changes"), "{plan}");
    }
}

#[test]
fn lint_and_plan_name_a_cluster_without_a_maintenance_window() {
    const NOTE: &str = "no maintenance window and are never updated: c0;";
    let repo = Repo::new(1, &[config_map("settings", json!({}))]);
    let spec = json!({"waves": [{"windows": "cluster"}]});
    let policy = json!({"apiVersion": "drover.dev/v1alpha1", "kind": "RolloutPolicy", "metadata": {"name": "default"}, "spec": spec});
    repo.write("policy.drover.yaml", &[policy]);
    let lint = repo.run(env!("CARGO_BIN_EXE_drover"), "lint .");
    for output in [lint, repo.plan("text"), repo.plan("markdown"), repo.plan("json")] {
        assert!(output.contains(NOTE), "{output}");
    }
    repo.run("git", "add .");
    repo.run("git", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm policy");
    assert!(!repo.plan("text").contains(NOTE));
    repo.set(&[config_map("settings", json!({"mode": "b"}))]);
    assert!(repo.plan("text").contains(NOTE));
}

#[test]
fn plan_folds_clusters_that_differ_only_in_variables() {
    let repo = Repo::new(9, &[config_map("settings", json!({"host": "${cluster.name}.example.com", "mode": "a"}))]);
    repo.set(&[
        config_map("settings", json!({"host": "${cluster.name}.example.org", "mode": "b"})),
        config_map("site-${cluster.name}", json!({})),
    ]);
    crate::common::golden("plan-folded.txt", &(repo.plan("text") + "\n" + &repo.plan("markdown")));
    let plan: Json = serde_json::from_str(&repo.plan("json")).unwrap();
    assert_eq!(plan["changes"].as_array().unwrap().len(), 9);
    assert_eq!(plan["changes"][8]["objects"][0]["fields"][0]["after"], "c8.example.org");
}

#[test]
fn plan_shows_every_distinct_variable_edit() {
    let repo = Repo::new(6, &[config_map("settings", json!({"log": "${cluster.name}/${level}"}))]);
    repo.declare(&["warn", "warn", "warn", "warn", "warn", "trace"]);
    let plan = repo.plan("text");
    assert!(plan.contains("in 5 clusters") && plan.contains("c5/info → c5/trace\n"), "{plan}");
}

#[test]
fn plan_shows_the_differing_part_of_long_values() {
    let long = "é".repeat(200);
    let objects = |tag: &str, added: &str| {
        let data = json!({"end": format!("{long}:{tag}"), "twice": format!("{long}{tag}{long}{tag}{long}"),
            "lines": format!("top\n{added}{long}{tag}{long}\n"), "grown": "a".repeat(200 + added.len())});
        [config_map("settings", data)]
    };
    let repo = Repo::new(1, &objects("v1", ""));
    repo.set(&objects("v2", "new\n"));
    let plan = repo.plan("text");
    assert_eq!((plan.matches("v1").count(), plan.matches("v2").count()), (4, 4), "{plan}");
    assert!(!plan.contains(&long), "{plan}");
}

#[test]
fn plan_replaces_control_characters_except_in_json() {
    let repo = Repo::new(1, &[config_map("settings", json!({}))]);
    repo.set(&[config_map("settings", json!({"a\x1b[2J\nforged": "b\u{202e}c"}))]);
    for plan in [repo.plan("text"), repo.plan("markdown")] {
        assert!(plan.contains("/data/a [2J forged: b c\n"), "{plan:?}");
    }
    assert!(repo.plan("json").contains("b\u{202e}c"));
}

#[test]
fn markdown_fits_a_comment_and_keeps_removals() {
    let repo = Repo::new(1, &[config_map("z-removed", json!({}))]);
    repo.set(&(0..400).map(|index| config_map(&format!("a{index:0200}"), json!({}))).collect::<Vec<_>>());
    let plan = repo.plan("markdown");
    assert!(plan.len() <= 60_000 && plan.contains("- ConfigMap shop/z-removed"), "{plan}");
    assert!(plan.contains(&format!("and {} objects omitted", 400 - plan.matches("+ ConfigMap").count())));
    assert_eq!(plan.matches("```").count(), 2);
}

#[test]
fn one_large_object_does_not_push_others_out_of_the_markdown() {
    let objects =
        |text: &str, mode: &str| [config_map("a", json!({"text": text})), config_map("b", json!({"mode": mode}))];
    let repo = Repo::new(1, &objects("", "old"));
    repo.set(&objects(&"a line of some length\n".repeat(4_000), "new"));
    let plan = repo.plan("markdown");
    assert!(plan.len() <= 60_000 && plan.contains("old → new") && plan.contains("**Shortened:**"), "{plan}");
}

#[test]
fn render_prints_in_apply_order() {
    let annotated = |name: &str, key: &str, value: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "annotations": {key: value}}});
    let objects = [
        annotated("last", "helm.sh/hook", "post-install"),
        annotated("later", "drover.dev/order", "1"),
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "service"}}),
        config_map("settings", json!({})),
        annotated("first", "helm.sh/hook", "pre-install"),
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}),
    ];
    let list = Repo::new(1, &objects).run(env!("CARGO_BIN_EXE_drover"), "render app --cluster c0 -o json");
    let list: Json = serde_json::from_str(&list).unwrap();
    let items = list["items"].as_array().unwrap();
    let names: Vec<&str> = items.iter().map(|item| item["metadata"]["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["shop", "first", "settings", "service", "later", "last"]);
}

#[test]
fn plan_and_render_show_the_restart_for_a_plain_config_map_unless_it_is_turned_off() {
    let container = json!({"name": "app", "image": "web:1", "envFrom": [{"configMapRef": {"name": "settings"}}]});
    // The ConfigMap gets the same namespace from its bundle.
    let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"template": {"spec": {"containers": [container]}}}});
    let repo = Repo::new(1, &[config_map("settings", json!({"mode": "a"})), web.clone()]);
    let render = || repo.run(env!("CARGO_BIN_EXE_drover"), "render app --cluster c0");
    let path = repo.0.path().join("drover.yaml");
    let declared = fs::read_to_string(&path).unwrap();
    fs::write(&path, declared.replace(r#""path":"app""#, r#""path":"app","restartOnChange":false"#)).unwrap();
    assert!(!render().contains("drover.dev/bound"));
    assert!(repo.plan("text").contains("Deployment.apps shop/web (restarts its Pods)"));
    fs::write(path, declared).unwrap();
    let stamp = || render().lines().find(|line| line.contains("drover.dev/bound")).unwrap().to_owned();
    let before = stamp();
    repo.set(&[config_map("settings", json!({"mode": "b"})), web]);
    assert_ne!(stamp(), before);
    assert!(repo.plan("text").contains("Deployment.apps shop/web (restarts its Pods)"));
}

/// The clusters of each change in a plan.
fn planned_groups(repo: &Repo) -> Vec<String> {
    let plan: Json = serde_json::from_str(&repo.plan("json")).unwrap();
    let names = |change: &Json| {
        Vec::from_iter(change["clusters"].as_array().unwrap().iter().filter_map(Json::as_str)).join(" ")
    };
    plan["changes"].as_array().unwrap().iter().map(names).collect()
}

#[test]
fn plan_compares_clusters_together_only_if_their_values_do_not_show() {
    let settings = |version: &str, mode: &str| {
        config_map("settings", json!({"own": "${cluster.name}", "version": version, "mode": mode}))
    };
    let secret = |value: &str| json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"a": value}});
    let workload = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template":
        {"spec": {"containers": [{"name": "a", "image": "a:1", "envFrom": [{"configMapRef": {"name": "settings"}}]}]}}}});
    let each = ["c0", "c1", "c2", "c3", "c4"];
    for (before, after, expected) in [
        (vec![settings("1", "a")], vec![settings("2", "a")], &["c0 c1 c2 c3 c4"][..]),
        (vec![settings("1", "a")], vec![settings("1", "${cluster.name}")], &each),
        // The checksum in the Pod template covers the cluster's own value.
        (vec![settings("1", "a"), workload.clone()], vec![settings("2", "a"), workload.clone()], &each),
        // Both are masked, and equal in one cluster.
        (vec![secret("${cluster.name}")], vec![secret("c3")], &["c0 c1 c2 c4"]),
    ] {
        let repo = Repo::new(5, &before);
        repo.set(&after);
        assert_eq!(planned_groups(&repo), expected);
    }
}

#[test]
fn plan_of_a_cluster_change_names_only_that_cluster() {
    let repo = Repo::new(3, &[config_map("settings", json!({"level": "${level}"}))]);
    repo.declare(&["info", "debug", "info", "info"]);
    assert_eq!(planned_groups(&repo), ["c1", "c3"]);
}

#[test]
fn plan_shows_the_changes_of_the_clusters_that_are_not_held() {
    let settings = |version: &str| config_map("settings", json!({"level": "${level}", "version": version}));
    let repo = Repo::new(2, &[settings("1")]);
    let without_level = json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Cluster", "metadata": {"name": "new"}});
    repo.write("new.drover.yaml", &[without_level]);
    repo.set(&[settings("2")]);
    let plan = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_drover"));
        command.current_dir(repo.0.path()).args(["plan", "--against", "main", "--exit-code", "-o", "json"]);
        let output = command.output().unwrap();
        let plan: Json = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(plan["changes"][0]["clusters"], json!(["c0", "c1"]), "{plan:#}");
        assert_eq!((&plan["held"], &plan["held_clusters"][0]["clusters"]), (&json!([]), &json!(["new"])));
        output.status.code()
    };
    assert_eq!(plan(), Some(1), "the defect is new");
    repo.run("git", "add new.drover.yaml");
    repo.run("git", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm new");
    assert_eq!(plan(), Some(6));
}

#[test]
fn plan_shows_the_changed_fields_of_a_transferred_object() {
    let repo = Repo::new(2, &[config_map("settings", json!({"level": "${level}"})), config_map("stays", json!({}))]);
    repo.set(&[config_map("stays", json!({}))]);
    fs::create_dir(repo.0.path().join("other")).unwrap();
    let spec = json!({"namespace": "shop", "targets": [{"selector": {}}]});
    let bundle =
        json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Bundle", "metadata": {"name": "other"}, "spec": spec});
    repo.write("other/drover.yaml", &[bundle]);
    repo.write("other/objects.yaml", &[config_map("settings", json!({"level": "debug"}))]);
    let text = repo.plan("text");
    assert!(text.contains("(transferred from main/app)\n      /data/level: info → debug\n"), "{text}");
}

#[test]
fn lint_fails_on_a_secret_that_should_be_encrypted() {
    let secret =
        |data: Json| json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "stringData": data});
    let (plain, rule) = (secret(json!({"password": "hunter2"})), json!({"creation_rules": [{"age": "age1a"}]}));
    let ciphertext = "ENC[AES256_GCM,data:aGk=,iv:aGk=,tag:aGk=,type:str]";
    let mut partly = plain.clone();
    partly["data"] = json!({"token": ciphertext});
    partly["sops"] = json!({"age": [{"recipient": "age1a", "enc": "a"}], "lastmodified": "2026-01-01T00:00:00Z",
        "mac": ciphertext, "encrypted_regex": "^data$"});
    for (file, object, config, expected) in [
        ("app/a.sops.yaml", &plain, None, Some("named like a SOPS file")),
        ("app/a.yaml", &plain, Some(".sops.yaml"), Some("a rule in .sops.yaml is for this file")),
        ("app/a.yaml", &plain, Some("app/.sops.yaml"), Some("a rule in .sops.yaml is for this file")),
        ("app/a.yaml", &partly, None, Some("the stringData of a Secret in it is not encrypted")),
        ("app/a.sops.yaml", &secret(json!({"password": "x7${Qp9!z"})), None, Some("named like a SOPS file")),
        ("app/a.yaml", &plain, None, None),
        ("app/a.yaml", &secret(json!({"level": "${level}"})), Some(".sops.yaml"), None),
    ] {
        let repo = Repo::new(1, &[config_map("settings", json!({"a": "b"}))]);
        repo.write(file, std::slice::from_ref(object));
        config.into_iter().for_each(|path| repo.write(path, std::slice::from_ref(&rule)));
        let output = repo.output(env!("CARGO_BIN_EXE_drover"), "lint");
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.success(), expected.is_none(), "{file}, {config:?}: {text}");
        assert!(text.contains(expected.unwrap_or_default()) && !text.contains("hunter2"), "{text}");
    }
}

#[test]
fn lint_refuses_a_patch_that_is_not_utf8() {
    let repo = Repo::new(1, &[config_map("settings", json!({"city": "x"}))]);
    let spec = json!({"path": "app", "targets": [{"selector": {}}], "patches": [{"path": "../patch.yaml"}]});
    let bundle =
        json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Bundle", "metadata": {"name": "app"}, "spec": spec});
    repo.write("drover.yaml", &[bundle]);
    fs::write(repo.0.path().join("patch.yaml"), b"data: {city: M\xfcnchen}\n").unwrap();
    let output = repo.output(env!("CARGO_BIN_EXE_drover"), "lint");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success() && text.contains("(patch.yaml) is not valid UTF-8"), "{text}");
}

#[test]
fn backup_without_a_recipient_is_refused() {
    let repo = Repo::new(0, &[]);
    let output = repo.output(env!("CARGO_BIN_EXE_drover"), "--context missing.json hub backup file");
    assert!(String::from_utf8_lossy(&output.stderr).contains("or pass --unencrypted"), "{output:?}");
    assert!(!output.status.success() && !repo.0.path().join("file").exists());
}
