//! Runs the air-gap guide. Its inner half runs in a network namespace with only loopback, with a home of its own.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use tests_cluster::shell::{self, Shell, blocks};
use tests_tools::registry::{PASSWORD, Registry, USER};
use tests_tools::{Program, tools};

const GUIDE: &str = include_str!("../../../../docs/guides/air-gap.md");
const OUTSIDE: &str = r#"
ssh-keygen -q -t ed25519 -N '' -f key
echo "test@example.com $(cat key.pub)" > ../inside/allowed_signers
git config --global gpg.format ssh
git config --global user.signingKey "$PWD/key"
mkdir -p web/templates
echo '{apiVersion: v2, name: web, version: 1.0.0}' > web/Chart.yaml
cat > web/templates/web.yaml <<END
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "{{ .Values.image }}"}]}
END
helm package web
git init -qb main fleet
cd fleet
cat > drover.yaml <<END
{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: plant}}
---
{apiVersion: drover.dev/v1alpha1, kind: RolloutPolicy, metadata: {name: default}, spec: {waves: [{name: all}]}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  namespace: shop
  targets: [{selector: {}}]
  variables: {db: {default: "$DB"}}
  extraImages: ["$PUBLIC/db@\${db}"]
  render: {helm: {url: "$CHART", values: {image: "$PUBLIC/shop/web:v1"}}}
END
"#;
/// Fixed ports are free in a new namespace.
const INSIDE: &str = r#"
REGISTRY=127.0.0.1:5000
echo "{version: 0.1, storage: {filesystem: {rootdirectory: $PWD/data}}, http: {addr: '$REGISTRY'}}" > registry.yaml
docker-registry serve registry.yaml > registry.log 2>&1 &
until crane catalog $REGISTRY > /dev/null 2>&1; do kill -0 $! || { cat registry.log; false; }; sleep 0.1; done
"#;
const JOIN: &str = "
until drover cluster join-token --cluster plant > token 2> /dev/null; do kill -0 $! || { cat hub.log; false; }; sleep 0.1; done
drover-spoke --memory --dir plant --cluster plant --token @token > spoke.log 2>&1 &
";

fn start(mut command: Command, home: &Path) -> Result<Shell> {
    fs::create_dir(home)?;
    command.env_clear().env("MEDIA", home.with_file_name("media"));
    shell::environment(&mut command, home)?;
    let mut shell = Shell::start(command)?;
    for tool in [Program::Crane, Program::Registry] {
        shell.run(&format!("PATH=$PATH:$(dirname '{}')", tools::program(tool)?.display()))?;
    }
    Ok(shell)
}

/// Returns the file's URL.
fn serve(file: PathBuf) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}/web-1.0.0.tgz", listener.local_addr()?);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            let _ = stream.write_all(&[b"HTTP/1.0 200 OK\r\n\r\n".to_vec(), fs::read(&file).unwrap()].concat());
        }
    });
    Ok(url)
}

#[test]
#[ignore = "needs a registry"]
fn the_guide_carries_two_releases_and_refuses_damaged_media() -> Result<()> {
    let [pack, import, hub, wait] = <[String; 4]>::try_from(Vec::from(blocks(GUIDE))).unwrap();
    let (dir, public) = (tempfile::tempdir()?, Registry::start_plain()?);
    let digests = [public.push("shop/web:v1", "one")?, public.push("shop/web:v2", "two")?];
    public.push("db:one", "db")?;
    let (host, db) = (public.host(), public.push_index("db:all", &["db:one"])?);
    let chart = serve(dir.path().join("outside/web-1.0.0.tgz"))?;
    let mut isolated = Command::new(tools::program(Program::Bubblewrap)?);
    isolated.args(["--unshare-net", "--die-with-parent", "--dev-bind", "/", "/", "bash"]);
    let mut inside = start(isolated, &dir.path().join("inside"))?;
    assert_eq!(inside.run("grep -o '[^ ]*:' /proc/net/dev")?, "lo:\n");
    inside.run(INSIDE)?;
    let mut outside = start(Command::new("bash"), &dir.path().join("outside"))?;
    outside.run(&format!(
        "PUBLIC={host} DB={db} CHART={chart}; crane auth login {host} -u {USER} -p {PASSWORD}{OUTSIDE}"
    ))?;

    for (tag, digest) in ["v1", "v2"].into_iter().zip(digests) {
        outside.run(&format!("sed -i s/web:v1/web:{tag}/ drover.yaml\n{pack}"))?;
        assert_eq!(outside.run("cat images.txt")?, format!("{host}/db@{db}\n{host}/shop/web:{tag}\n"));
        inside.run(&import)?;
        if tag == "v1" {
            inside.run(&(hub.replace("hub.plant.example.com", "127.0.0.1") + JOIN))?;
        }
        inside.run(&format!("{} --timeout 200s || {{ cat hub.log spoke.log; false; }}", wait.trim()))?;
        let versions = inside.run("drover get versions -o json")?;
        ensure!(versions.contains(&format!("shop/web:{tag}")), "{versions}");
        assert_eq!(inside.run(&format!("crane digest $REGISTRY/shop/web:{tag}"))?.trim(), digest);
        inside.run(&format!("crane export $REGISTRY/db@{db} db.tar"))?;
    }

    let head = inside.run("git -C fleet.git rev-parse main")?;
    fs::write(dir.path().join("inside/import.sh"), import)?;
    for damage in [pack.replace(" -S ", " "), format!("{pack}echo >> $MEDIA/images/1/index.json")] {
        outside.run(&damage)?;
        let output = inside.run("REGISTRY=$REGISTRY bash import.sh || echo refused")?;
        ensure!(output.ends_with("refused\n"), "{output}");
        assert_eq!(inside.run("git -C fleet.git rev-parse main")?, head);
    }
    Ok(())
}
