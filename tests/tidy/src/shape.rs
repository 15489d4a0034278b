//! Checks that each Rust file starts with a module comment and has no overlong function.
//!
//! It only splits the files into tokens, because parsing them takes several times as long.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Longest function, in lines, its signature included.
pub const FUNCTION_LINES_MAX: usize = 70;

/// Lists the violations in one file.
#[must_use]
pub fn violations(path: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    if !text.starts_with("//!") {
        found.push(format!("{path}: does not start with a `//!` module comment"));
    }
    match text.parse() {
        Ok(tokens) => find_long_functions(path, tokens, &mut found),
        Err(error) => found.push(format!("{path}:{}: {error}", error.span().start().line)),
    }
    // Otherwise the text of every file is kept, and each span takes longer to look up.
    proc_macro2::extra::invalidate_current_thread_spans();
    found
}

fn find_long_functions(path: &str, tokens: TokenStream, found: &mut Vec<String>) {
    // The name and first line of the function whose signature is being read.
    let mut function = None;
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        match token {
            TokenTree::Ident(keyword) if keyword == "fn" => {
                // Without a name, it is the type of a function pointer.
                if let Some(TokenTree::Ident(name)) = tokens.peek() {
                    function = Some((name.to_string(), keyword.span().start().line));
                }
            }
            TokenTree::Punct(punct) if punct.as_char() == ';' => function = None,
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                if let Some((name, first)) = function.take() {
                    let lines = group.span_close().end().line + 1 - first;
                    if lines <= FUNCTION_LINES_MAX {
                        // Any function inside it is shorter still.
                        continue;
                    }
                    found.push(format!("{path}:{first}: {name} has {lines} lines, more than {FUNCTION_LINES_MAX}"));
                }
                find_long_functions(path, group.stream(), found);
            }
            _ => {}
        }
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
        let text = "//! Doc.\ntrait T {\nfn declared();\n}\nfn f(g: fn()) -> [u8; 1] {\n\"\n}\n\";\n";
        assert_eq!(violations("a.rs", &format!("{text}{body}}}\n")), ["a.rs:5: f has 75 lines, more than 70"]);
        assert_eq!(violations("a.rs", "fn f() {}\n").len(), 1);
    }
}
