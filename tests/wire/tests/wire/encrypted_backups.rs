//! Tests encrypted backups against the real `age`, in both directions.

use anyhow::{Result, ensure};

use crate::sops_user::User;

#[test]
#[ignore = "slow end-to-end test"]
fn backup_is_encrypted_for_age_and_restores_with_a_key() -> Result<()> {
    let mut user = User::new()?;
    user.fleet.start_hub()?;
    let expect = |script: &str, code, text: &str| {
        let output = user.shell(script, code)?;
        ensure!(output.contains(text) && !output.contains("AGE-SECRET-KEY-1"), "{script}: {output}");
        Ok(output)
    };
    user.shell("age-keygen -o key; age-keygen -pq -o quantum", 0)?;
    let backup = "drover hub backup --age-recipient";
    let output = expect(&format!("{backup} $MY_KEY,$(age-keygen -y key) hub.age"), 0, "encrypted for 2 recipients")?;
    ensure!(!output.contains("warning"), "{output}");
    expect("drover hub backup --unencrypted - > plain", 0, "not encrypted")?;
    expect("drover hub backup refused", 1, "or pass --unencrypted")?;
    expect(&format!("{backup} $(tail -1 key) refused"), 1, "takes an age public key")?;
    expect(&format!("{backup} '' refused"), 1, "takes an age public key")?;
    expect(&format!("{backup} $MY_KEY,$(age-keygen -y quantum) refused"), 1, "cannot mix")?;

    let restore = "drover hub restore --advertise 127.0.0.1:$(cat ~/hub/port) --dir";
    expect(&format!("{restore} refused hub.age"), 1, "--age-key-file")?;
    expect(&format!("{restore} refused hub.age --age-key-file quantum"), 1, "not encrypted for any key in quantum")?;
    ensure!(!user.shell("ls", 0)?.contains("refused"));
    expect(&format!("head -c -1 hub.age | {restore} cut - --age-key-file key"), 1, "incomplete or corrupt backup")?;
    for script in [
        // The failed attempt has left nothing in the way.
        format!("{restore} cut hub.age --age-key-file key"),
        format!("age --decrypt -i ~/config/sops/age/keys.txt hub.age | {restore} b -"),
        format!("age --armor -r $(age-keygen -y key) plain | {restore} c - --age-key-file key"),
        format!("{backup} $(age-keygen -y quantum) - | {restore} d - --age-key-file quantum"),
    ] {
        expect(&script, 0, "restored hub")?;
    }
    Ok(())
}
