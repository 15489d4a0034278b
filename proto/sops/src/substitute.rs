//! Lists the encrypted values of a file and replaces them one by one, without a key.

use crate::{EncryptedFile, Node, Plaintext};

/// One encrypted value. It holds only what anyone can read from the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ciphertext<'a> {
    /// The index of the value's document.
    pub document: usize,
    /// A JSON pointer.
    pub pointer: String,
    /// `ENC[AES256_GCM,...]`.
    pub text: &'a str,
}

impl Ciphertext<'_> {
    /// The type that SOPS recorded, such as `str`, `int`, `float` or `bool`.
    #[must_use]
    pub fn type_name(&self) -> &str {
        self.text.rsplit_once(",type:").map_or("", |(_, name)| name.trim_end().trim_end_matches(']'))
    }

    /// The plaintext's length in bytes, which AES-GCM does not hide.
    #[must_use]
    pub fn plaintext_bytes(&self) -> usize {
        let data = self.text.split_once("data:").and_then(|(_, rest)| rest.split([',', '=']).next());
        data.map_or(0, |base64| base64.len() * 3 / 4)
    }
}

impl EncryptedFile {
    /// Replaces each encrypted value. `replace` is called in the order of [`Plaintext::secrets`].
    pub fn substitute(&self, mut replace: impl FnMut(&Ciphertext<'_>) -> Node) -> Plaintext {
        let documents = self.documents().iter().enumerate();
        let documents = documents.map(|(document, root)| substitute(root, document, "", &mut replace));
        Plaintext::new(documents.collect(), Vec::new()).merging(self.has_merge_keys)
    }
}

fn substitute(node: &Node, document: usize, pointer: &str, replace: &mut dyn FnMut(&Ciphertext<'_>) -> Node) -> Node {
    let mut child =
        |step: &str, node| substitute(node, document, &proto_model::json_pointer::child(pointer, step), replace);
    match node {
        Node::List(items) => {
            Node::List(items.iter().enumerate().map(|(index, item)| child(&index.to_string(), item)).collect())
        }
        Node::Map(entries) => Node::Map(entries.iter().map(|(key, value)| (key.clone(), child(key, value))).collect()),
        Node::Encrypted(text) => replace(&Ciphertext { document, pointer: pointer.to_owned(), text }),
        other => other.clone(),
    }
}
