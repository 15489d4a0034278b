//! Checks that each Rust file starts with a module comment and has no overlong function.

use syn::spanned::Spanned;
use syn::visit::{self, Visit};

/// Longest function, in lines, its signature included.
pub const FUNCTION_LINES_MAX: usize = 70;

/// Lists the violations in one file.
#[must_use]
pub fn violations(path: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    if !text.starts_with("//!") {
        found.push(format!("{path}: does not start with a `//!` module comment"));
    }
    match syn::parse_file(text) {
        Ok(file) => {
            let mut functions = Functions { path, found };
            functions.visit_file(&file);
            functions.found
        }
        Err(error) => {
            found.push(format!("{path}:{}: {error}", error.span().start().line));
            found
        }
    }
}

struct Functions<'a> {
    path: &'a str,
    found: Vec<String>,
}

impl Functions<'_> {
    fn measure(&mut self, signature: &syn::Signature, block: &syn::Block) {
        let (first, last) = (signature.span().start().line, block.brace_token.span.close().end().line);
        let lines = last + 1 - first;
        if lines > FUNCTION_LINES_MAX {
            let Self { path, found } = self;
            found
                .push(format!("{path}:{first}: {} has {lines} lines, more than {FUNCTION_LINES_MAX}", signature.ident));
        }
    }
}

impl<'ast> Visit<'ast> for Functions<'_> {
    fn visit_item_fn(&mut self, function: &'ast syn::ItemFn) {
        self.measure(&function.sig, &function.block);
        visit::visit_item_fn(self, function);
    }

    fn visit_impl_item_fn(&mut self, function: &'ast syn::ImplItemFn) {
        self.measure(&function.sig, &function.block);
        visit::visit_impl_item_fn(self, function);
    }

    fn visit_trait_item_fn(&mut self, function: &'ast syn::TraitItemFn) {
        if let Some(block) = &function.default {
            self.measure(&function.sig, block);
        }
        visit::visit_trait_item_fn(self, function);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_functions_and_undocumented_files_are_found() {
        let short = "//! Doc.\nimpl X {\n    fn f() {\n    }\n}\n";
        assert_eq!(violations("a.rs", short), Vec::<String>::new());
        let body = "    let _ = 1;\n".repeat(FUNCTION_LINES_MAX);
        let long = format!("//! Doc.\nimpl X {{\nfn f() {{\n{body}}}\n}}\n");
        assert_eq!(violations("a.rs", &long), ["a.rs:3: f has 72 lines, more than 70"]);
        assert_eq!(violations("a.rs", "fn f() {}\n").len(), 1);
    }
}
