//! Renders an input whose Helm values or generator inputs are encrypted with SOPS.
//!
//! The input is rendered with the decrypted values, and again with placeholders as a *control*. The fields that differ
//! depend on a secret, whatever a template did to it, and are marked (`proto_model::decrypted`). Without a key, other
//! placeholders take the place of the decrypted values.
//!
//! **Invariant:** no message from a run with decrypted values is passed on. Errors and notes come from runs with
//! placeholders.

mod exposed;
mod files;
mod marks;
mod placeholders;

use std::collections::BTreeMap;

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use proto_model::Digest;
use proto_sops::{Node, Plaintext};

use crate::decryption::{Decryption, DecryptionKeys};
use crate::engine::input::{Files, Read};
use crate::engine::pipeline;
use crate::error::{RenderError, at_file, hold_bundle};
use crate::exec::Runner;
use crate::rendered::{EncryptedValues, Rendered};
pub(crate) use exposed::reject_exposed;
use files::EncryptedInput;
use placeholders::Style;

const NO_KEY: &str = "is encrypted with SOPS, and its source has no key; set decryptionKey in the Source, or start \
                      drover-hub with --decryption-key for the root source; a key that another source has does not count";
const NOT_TEXT: &str =
    "has an encrypted value that is not UTF-8; convert the file, or encrypt it with `--input-type binary` for `files`";
const SCHEMA_ERROR: &str = "specifications of the schema";

pub(crate) fn render(runner: Runner<'_>, input: &RenderInput, read: Read<'_>) -> Result<Rendered, RenderError> {
    reject_exposed(input, read)?;
    let runner = Runner { is_background: input.is_late_check(), ..runner };
    let files = files::find(input, read).map_err(|defects| hold_bundle(input, defects))?;
    if files.is_empty() {
        return pipeline::run(runner, input, read);
    }
    files.iter().try_for_each(EncryptedInput::check_structure).map_err(|defect| hold_bundle(input, vec![defect]))?;
    let job = Job { runner, input, read, files };
    match runner.decryption {
        Decryption::Keys(keys) => job.with_keys(keys),
        Decryption::Placeholders => job.preview(),
    }
}

struct Job<'a> {
    runner: Runner<'a>,
    input: &'a RenderInput,
    read: Read<'a>,
    /// Not empty.
    files: Vec<EncryptedInput>,
}

impl Job<'_> {
    fn with_keys(&self, keys: &DecryptionKeys) -> Result<Rendered, RenderError> {
        let actual = self.decrypt(keys)?;
        let runner = Runner { has_plaintext: true, ..self.runner };
        let mut rendered = self
            .run(runner, &actual)
            .map_err(|error| RenderError { refused: error.refused.clone(), ..self.without_plaintext(error) })?;
        if self.input.instance.is_some() {
            // Only the generated values of this run are used. The template has the marks.
            return Ok(Rendered { generated: rendered.generated, ..Rendered::default() });
        }
        let secrets = || actual.iter().flat_map(Plaintext::secrets);
        let mut controls = Vec::from_iter(self.control(&Style::ALL[..2], &actual, false)?);
        let texts: Vec<&str> = secrets().filter_map(Node::text).collect();
        marks::check_names(&rendered, controls.first(), &texts).map_err(|message| self.defect(message))?;
        rendered.notes = controls.first().map(|control| control.notes.clone()).unwrap_or_default();
        if !controls.is_empty() && secrets().any(|secret| matches!(secret, Node::Bool(_))) {
            match self.control(&Style::ALL[..2], &actual, true)? {
                Some(inverted) => controls.push(inverted),
                None => controls.clear(),
            }
        }
        if controls.is_empty() {
            let message = "the bundle does not render with placeholders for its encrypted values, so diffs mask all \
                           of its values; encrypt only the secrets, with encrypted_regex or in a file of their own";
            rendered.notes.push(at_file(self.first_path(), message).as_note().sanitized());
        }
        marks::mark(self.input, &mut rendered, &controls).map_err(|message| self.defect(message))?;
        Ok(rendered)
    }

    fn preview(&self) -> Result<Rendered, RenderError> {
        let (mut rendered, style) = self.with_placeholders()?;
        if self.input.is_late_check() {
            return Ok(rendered);
        }
        let control = self.control(&[style], &[], false)?;
        marks::check_names(&rendered, control.as_ref(), &[]).map_err(|message| self.defect(message))?;
        marks::mark(self.input, &mut rendered, control.as_slice()).map_err(|message| self.defect(message))?;
        let encrypted = self.files.iter().map(|input| (input.path.clone(), encrypted_values(input)));
        Ok(Rendered { encrypted: encrypted.collect(), ..rendered })
    }

    /// Errors that another key file could correct are transient, so that they are retried without a commit.
    fn decrypt(&self, keys: &DecryptionKeys) -> Result<Vec<Plaintext>, RenderError> {
        let Some(name) = &self.input.decryption_key else {
            let defects = self.files.iter().map(|input| at_file(&input.path, NO_KEY));
            return Err(hold_bundle(self.input, defects.collect()).into());
        };
        let failed = |path: &str, cause: String, is_transient| {
            let defect = at_file(path, format!("cannot be decrypted with the key {name}: {cause}"));
            RenderError { defects: hold_bundle(self.input, vec![defect]), is_transient, refused: None }
        };
        let ring = keys.load(name).map_err(|cause| failed(self.first_path(), cause, true))?;
        let decrypt = |input: &EncryptedInput| {
            let plaintext = input.file.decrypt(&ring).map_err(|error| {
                failed(&input.path, error.to_string(), matches!(error, proto_sops::Error::NotARecipient { .. }))
            })?;
            if !input.can_write(&plaintext) {
                return Err(hold_bundle(self.input, vec![at_file(&input.path, NOT_TEXT)]).into());
            }
            Ok(plaintext)
        };
        self.files.iter().map(decrypt).collect()
    }

    /// Runs the engine with these contents in place of the encrypted files.
    fn run(&self, runner: Runner<'_>, contents: &[Plaintext]) -> Result<Rendered, RenderError> {
        let written = self.files.iter().zip(contents);
        let written: Files =
            written.map(|(input, content)| (input.path.clone(), input.write(content).into())).collect();
        pipeline::run(runner, self.input, &|path| written.get(path).cloned().or_else(|| (self.read)(path)))
    }

    /// Renders with the first style of placeholders that works. It uses no decrypted value.
    fn with_placeholders(&self) -> Result<(Rendered, Style), RenderError> {
        let mut first_error = None;
        for style in Style::ALL {
            let contents: Vec<Plaintext> = self.files.iter().map(|input| style.preview(input)).collect();
            let result =
                self.run(self.runner, &contents).or_else(|error| match self.rejects_only_placeholders(&error) {
                    true => self.run(Runner { skips_schema: true, ..self.runner }, &contents),
                    false => Err(error),
                });
            match result {
                Ok(rendered) => return Ok((rendered, style)),
                Err(error) if error.is_transient => return Err(error),
                Err(error) => drop(first_error.get_or_insert(error.defects)),
            }
        }
        let explained = |defect: Defect| {
            Defect { message: format!("{} (with placeholders for the encrypted values)", defect.message), ..defect }
                .sanitized()
        };
        Err(first_error.into_iter().flatten().map(explained).collect::<Vec<_>>().into())
    }

    /// `None` if the bundle accepts none of these styles.
    fn control(&self, styles: &[Style], actual: &[Plaintext], inverts: bool) -> Result<Option<Rendered>, RenderError> {
        // A control keeps or inverts the actual booleans.
        let runner = Runner {
            skips_schema: true,
            has_plaintext: self.runner.has_plaintext || !actual.is_empty(),
            ..self.runner
        };
        for style in styles {
            let contents = self.files.iter().enumerate();
            let contents: Vec<_> =
                contents.map(|(index, input)| style.control(input, actual.get(index), inverts)).collect();
            match self.run(runner, &contents) {
                Ok(control) => return Ok(Some(control)),
                Err(error) if error.is_transient => return Err(error),
                Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Whether the error is a chart's schema that objects to nothing but encrypted values.
    fn rejects_only_placeholders(&self, error: &RenderError) -> bool {
        let Some((_, list)) = error.defects.first().and_then(|defect| defect.message.split_once(SCHEMA_ERROR)) else {
            return false;
        };
        // The paths of a subchart lack its name, so only the last key is compared.
        let last_key = |path: &str| path.trim_end_matches('\'').rsplit(['/', '.']).next().map(str::to_owned);
        let keys: Vec<_> = self.pointers().iter().map(|pointer| last_key(pointer)).collect();
        let mut violations = list.split(" - ").skip(1).filter_map(|violation| violation.split_once(": "));
        // A line such as `'oneOf' failed` only introduces the next ones.
        violations.all(|(path, cause)| cause.contains(" failed") || keys.contains(&last_key(path)))
    }

    /// Replaces the error of a run with decrypted values, which may quote them in any form.
    fn without_plaintext(&self, error: RenderError) -> RenderError {
        // Transient errors have fixed texts.
        let Some(actual) = error.defects.first().filter(|_| !error.is_transient) else { return error };
        let is_same_place = |public: &Defect| (&public.file, public.line) == (&actual.file, actual.line);
        if let Err(public) = self.with_placeholders()
            && (public.is_transient || public.defects.first().is_some_and(is_same_place))
        {
            return public;
        }
        let named = self.files.iter().find_map(|input| {
            let is_named = |pointer: &String| actual.message.contains(&format!("'{pointer}'"));
            Some(format!("the value {} of {}", encrypted_values(input).into_keys().find(is_named)?, input.path))
        });
        let paths: Vec<&str> = self.files.iter().map(|input| &*input.path).collect();
        let subject = named.unwrap_or_else(|| format!("a decrypted value of {}", paths.join(" or ")));
        let message = format!(
            "rendering fails with {subject}; the error is hidden because it may quote a secret; to see it, run helm \
             template or kustomize build on a decrypted copy"
        );
        if self.input.files.iter().any(|file| file.path == actual.file) {
            return hold_bundle(self.input, vec![Defect::new(&actual.file, actual.line, message)]).into();
        }
        self.defect(message)
    }

    fn pointers(&self) -> Vec<String> {
        self.files.iter().flat_map(|input| encrypted_values(input).into_keys()).collect()
    }

    fn first_path(&self) -> &str {
        self.files.first().map_or(&self.input.path, |input| &input.path)
    }

    fn defect(&self, message: String) -> RenderError {
        hold_bundle(self.input, vec![at_file(self.first_path(), message)]).into()
    }
}

fn encrypted_values(input: &EncryptedInput) -> EncryptedValues {
    let mut values = BTreeMap::new();
    input.file.substitute(|value| {
        let path = match value.document {
            _ if input.is_binary() => "/".to_owned(),
            0 => value.pointer.clone(),
            later => format!("[{later}]{}", value.pointer),
        };
        values.insert(path, Digest::of(value.text.as_bytes()));
        Node::Null
    });
    values
}
