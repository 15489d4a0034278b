//! Chooses the placeholders that stand in for encrypted values. Each has the type that SOPS recorded.

use proto_model::Digest;
use proto_sops::{Ciphertext, Node, Plaintext};

use super::files::{EncryptedInput, Role};

const TEXT: &str = "drover-encrypted";
/// None of them occurs in a hash, so a name that contains a placeholder is not mistaken for a name with a hash.
const LETTERS: &[u8] = b"ijlnopqrsuvwxyz";

/// One way to choose placeholders. A chart that checks its values may accept only some.
#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    /// Whether a string has the length of the value.
    keeps_length: bool,
    boolean: bool,
}

impl Style {
    /// In the order in which they are tried. `true` usually enables more of a chart.
    pub(super) const ALL: [Self; 3] = [
        Self { keeps_length: false, boolean: true },
        Self { keeps_length: true, boolean: true },
        Self { keeps_length: true, boolean: false },
    ];

    /// Placeholders that change with the ciphertext, so that `plan` shows where a changed value goes.
    pub(super) fn preview(self, input: &EncryptedInput) -> Plaintext {
        input.file.substitute(|value| match value.type_name() {
            "bool" => Node::Bool(self.boolean),
            "int" | "float" => Node::Number("1".into()),
            _ => {
                let digest = Digest::of(value.text.as_bytes());
                self.text(input, value, digest, &format!("{TEXT}-{}", digest.short()))
            }
        })
    }

    /// Placeholders that differ from the values in `actual`, or from those of a preview. Booleans usually select
    /// objects, so they are inverted only on request.
    pub(super) fn control(self, input: &EncryptedInput, actual: Option<&Plaintext>, inverts: bool) -> Plaintext {
        let mut secrets = actual.into_iter().flat_map(Plaintext::secrets);
        input.file.substitute(|value| match (value.type_name(), secrets.next()) {
            (_, Some(Node::Bool(actual))) => Node::Bool(*actual != inverts),
            (_, Some(Node::Number(actual))) if actual == "2" => Node::Number("3".into()),
            ("bool", _) => Node::Bool(self.boolean),
            ("int" | "float", _) => Node::Number("2".into()),
            _ => self.text(input, value, Digest::of(value.pointer.as_bytes()), TEXT),
        })
    }

    fn text(self, input: &EncryptedInput, value: &Ciphertext<'_>, seed: Digest, label: &str) -> Node {
        let letters = seed.0.iter().cycle().map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()]));
        // In a file that is encrypted as a whole, even the keys are unknown.
        Node::Text(match input.role {
            Role::Env if input.is_binary() => format!("DROVER_ENCRYPTED={label}\n"),
            Role::Values if input.is_binary() => "{}\n".into(),
            _ if self.keeps_length => letters.take(value.plaintext_bytes()).collect(),
            _ => label.into(),
        })
    }
}
