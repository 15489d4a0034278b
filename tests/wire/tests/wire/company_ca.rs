//! Creates hubs from intermediate CAs that OpenSSL has made, and has OpenSSL verify what they issue.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use hub_server::identity::{Context, Identity};
use hub_server::storage::data_dir::DataDir;
use hub_store::SealingKey;
use tests_tools::{fleet, process};

const CA: &str = "basicConstraints=critical,CA:TRUE,pathlen:0\\nkeyUsage=critical,keyCertSign,cRLSign";
const P256: &str = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256";
/// Repeated and combined attributes, as in Active Directory.
const SUBJECT: &str = "/DC=com/DC=example/OU=IT/OU=Platform+L=Köln/CN=Drover";

/// Runs a script with Drover's programs in `PATH`. Returns whether it succeeded, and all its output.
fn shell(dir: &Path, script: &str) -> Result<(bool, String)> {
    let path = format!("{}:{}", fleet::programs_dir()?.display(), std::env::var("PATH")?);
    let mut command = Command::new("bash");
    command.current_dir(dir).env("PATH", path).args(["-ec", script]);
    let output = process::output(command)?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

fn succeed(dir: &Path, script: &str) -> Result<String> {
    let (is_ok, output) = shell(dir, script)?;
    ensure!(is_ok, "{script}: {output}");
    Ok(output)
}

/// Writes `root.pem`, and an intermediate as `ca.key` and `chain.pem`.
fn company(dir: &Path, key: &str, extensions: &str, days: u32) -> Result<String> {
    let script = format!(
        "openssl req -x509 -newkey rsa:2048 -nodes -subj '/CN=Acme Root' -days 999 -keyout root.key -out root.pem
         openssl {key} > ca.key
         openssl req -new -key ca.key -utf8 -multivalue-rdn -subj '{SUBJECT}' |
           openssl x509 -req -CA root.pem -CAkey root.key -days {days} -text -extfile <(printf '{extensions}') > chain.pem
         cat root.pem >> chain.pem"
    );
    succeed(dir, &script)
}

const INIT: &str = "drover hub init --dir hub --advertise hub.example.com:7443 --context admin.json --ca-cert chain.pem \
                    --ca-key ca.key";

#[test]
#[ignore = "needs openssl"]
fn issued_certificates_verify_against_the_companys_root() -> Result<()> {
    let constrained =
        format!("{CA}\\nextendedKeyUsage=serverAuth,clientAuth\\nnameConstraints=critical,permitted;DNS:drover-hub");
    for (key, extensions) in [
        (P256, constrained.as_str()),
        ("ecparam -genkey -name secp384r1", CA),
        ("ecparam -genkey -name secp521r1", CA),
        ("genrsa -traditional 3072", CA),
        ("genrsa 2048", "basicConstraints=CA:TRUE\\nsubjectKeyIdentifier=none"),
        ("genpkey -algorithm ed25519", CA),
    ] {
        let temp = tempfile::tempdir()?;
        let dir = temp.path();
        company(dir, key, extensions, 200)?;
        let output = succeed(dir, &format!("sed -i 's/$/\\r/' ca.key chain.pem; {INIT}"))?;
        ensure!(!output.contains("expires"), "{output}");
        let context: Context = serde_json::from_slice(&fs::read(dir.join("admin.json"))?)?;
        ensure!(context.ca.matches("BEGIN").count() == 1, "the root must not be trusted: {}", context.ca);
        fs::write(dir.join("client.pem"), context.certificate)?;

        let hub = DataDir::new(dir.join("hub"));
        let authority = Identity::load(&hub, &SealingKey::load(&hub.sealing_key())?)?.authority();
        fs::write(
            dir.join("server.der"),
            &authority.server(&["hub.example.com".into()], SystemTime::now())?.key.cert[0],
        )?;
        succeed(
            dir,
            "openssl verify -CAfile root.pem -untrusted hub/ca.pem -purpose sslclient client.pem
             openssl x509 -inform der -in server.der |
               openssl verify -CAfile root.pem -untrusted hub/ca.pem -purpose sslserver -verify_hostname drover-hub
             [ \"$(openssl x509 -noout -enddate -in client.pem)\" = \"$(openssl x509 -noout -enddate -in chain.pem)\" ]
             if grep -r 'PRIVATE KEY' hub; then exit 1; fi",
        )?;
    }
    Ok(())
}

#[test]
#[ignore = "needs openssl"]
fn an_unfit_intermediate_is_named_and_init_can_be_repeated() -> Result<()> {
    let temp = tempfile::tempdir()?;
    let dir = temp.path();
    let with = |extension: &str| format!("{CA}\\n{extension}");
    for (extensions, slip, cause) in [
        (CA.into(), "openssl pkey -in ca.key -aes256 -passout pass:secret -out new; mv new ca.key", "is encrypted"),
        (CA.into(), "openssl ec -in ca.key -aes256 -passout pass:secret -out new; mv new ca.key", "is encrypted"),
        (CA.into(), "openssl x509 -in chain.pem -outform der -out new; mv new chain.pem", "no readable certificate"),
        (CA.into(), "cp root.pem chain.pem", "belongs to no certificate"),
        (CA.into(), "cp root.key ca.key", "`CN=Acme Root` is a root"),
        (CA.into(), "rm chain.pem", "cannot read --ca-cert chain.pem"),
        ("keyUsage=keyCertSign".into(), "", "is not a CA"),
        (with("extendedKeyUsage=serverAuth"), "", "extended key usage"),
        (with("nameConstraints=permitted;DNS:example.com"), "", "name constraints"),
        (with("nameConstraints=permitted;URI:.example.com"), "", "name constraints"),
    ] {
        company(dir, P256, &extensions, 200)?;
        succeed(dir, slip)?;
        let (is_ok, output) = shell(dir, INIT)?;
        ensure!(!is_ok && output.matches(cause).count() == 1, "{cause}: {output}");
        let key = fs::read_to_string(dir.join("ca.key"))?;
        ensure!(!key.lines().any(|line| line.len() == 64 && output.contains(line)), "{output}");
        ensure!(!dir.join("hub").exists() && !dir.join("admin.json").exists(), "{cause}");
    }
    company(dir, P256, CA, 10)?;
    let output = succeed(dir, INIT)?;
    ensure!(output.contains("the hub's CA expires on"), "{output}");
    Ok(())
}
