//! Finds the imports between the top modules of a crate. Relies on the formatting of rustfmt.

use std::collections::{BTreeMap, BTreeSet};

/// The files that each top module imports another one in.
type Graph<'a> = BTreeMap<(&'a str, &'a str), BTreeSet<&'a str>>;

pub(crate) struct Source {
    /// Relative to `src`.
    path: String,
    /// Without comments and modules of tests.
    code: String,
}

impl Source {
    pub(crate) fn new(path: &str, text: &str) -> Self {
        let (mut code, mut previous, mut is_test) = (String::new(), "", false);
        for line in text.lines() {
            is_test |= previous == "#[cfg(test)]" && line.contains("mod ") && line.ends_with('{');
            if !is_test && !line.trim_start().starts_with("//") {
                code.extend([line, "\n"]);
            }
            is_test &= line != "}";
            previous = line;
        }
        let path = path.to_owned();
        Self { path, code }
    }

    /// Returns the path of the module; it is empty for the crate's root.
    fn module(&self) -> Vec<&str> {
        match self.path.trim_end_matches(".rs").trim_end_matches("/mod") {
            "lib" | "main" => Vec::new(),
            path => path.split('/').collect(),
        }
    }

    fn is_test(&self) -> bool {
        self.module().iter().any(|name| name.ends_with("tests"))
    }

    /// Returns the names that the code takes from the crate's root.
    fn root_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for root in ["crate::".to_owned(), "super::".repeat(self.module().len())] {
            for (start, _) in self.code.match_indices(&root) {
                if !self.code[..start].ends_with(is_in_name) {
                    names.extend(first_names(&self.code[start + root.len()..]));
                }
            }
        }
        names
    }

    /// Returns each name in a `use` statement, with the first name of its path.
    fn used_names(&self) -> Vec<(&str, &str)> {
        let mut used = Vec::new();
        for rest in self.code.split("use ").skip(1) {
            let statement = rest.split(';').next().unwrap_or_default();
            let mut names = statement
                .split(|character| !is_in_name(character))
                .filter(|name| !["", "crate", "self"].contains(name));
            if let Some(first) = names.next() {
                used.extend(names.map(|name| (name, first)));
            }
        }
        used
    }
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Returns `a` for a text that starts with `a::b`, and `a` and `d` for `{a::{b, c}, d}`.
fn first_names(text: &str) -> Vec<&str> {
    let (mut starts, mut depth) = (vec![0], 0);
    for (index, character) in text.char_indices() {
        match character {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        if depth <= 0 {
            break;
        }
        if depth == 1 && matches!(character, '{' | ',') {
            starts.push(index + 1);
        }
    }
    let name = |start: usize| text[start..].trim_start().split(|c| !is_in_name(c)).next();
    starts.into_iter().filter_map(name).collect()
}

fn build_graph(sources: &[Source]) -> Graph<'_> {
    // The top module behind each name of the root. Modules are inserted last, because they hide a part of a path.
    let roots = sources.iter().filter(|source| source.module().is_empty());
    let mut origins: BTreeMap<_, _> = roots.flat_map(Source::used_names).collect();
    let top_module = |source| Source::module(source).first().copied();
    let modules = sources.iter().filter_map(top_module);
    origins.extend(modules.map(|module| (module, module)));

    let mut graph = Graph::new();
    for source in sources.iter().filter(|source| !source.is_test()) {
        let Some(from) = top_module(source) else {
            continue;
        };
        for name in source.root_names() {
            if let Some(&to) = origins.get(name).filter(|to| **to != from) {
                graph.entry((from, to)).or_default().insert(&source.path);
            }
        }
    }
    graph
}

fn is_reachable(graph: &Graph<'_>, start: &str, end: &str) -> bool {
    let (mut pending, mut visited) = (vec![start], BTreeSet::new());
    while let Some(module) = pending.pop() {
        if visited.insert(module) {
            let imports = graph.keys().filter(|(from, _)| *from == module);
            pending.extend(imports.map(|(_, to)| *to));
        }
    }
    visited.contains(end)
}

/// Describes each import that is part of a cycle.
pub(crate) fn find_cycles(sources: &[Source]) -> Vec<String> {
    let graph = build_graph(sources);
    let mut imports = Vec::new();
    for ((from, to), files) in &graph {
        if is_reachable(&graph, to, from) {
            let files = Vec::from_iter(files.iter().copied()).join(", ");
            imports.push(format!("{from} -> {to} ({files})"));
        }
    }
    imports
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        let sources = files.iter().map(|(path, text)| Source::new(path, text));
        find_cycles(&sources.collect::<Vec<_>>())
    }

    #[test]
    fn a_cycle_is_found_through_each_form_of_import() {
        let found = cycles(&[
            ("lib.rs", "pub use a::{First, Second};"),
            ("a.rs", "mod tests;\nuse crate::{e::{d, X}, b::Y};"),
            ("b/inner.rs", "fn f() { super::super::c::g() }"),
            ("c/mod.rs", "use crate::Second;"),
            ("d.rs", "use crate::a::First;"),
            ("e.rs", ""),
        ]);
        let expected = ["a -> b (a.rs)", "b -> c (b/inner.rs)", "c -> a (c/mod.rs)"];
        assert_eq!(found, expected);
    }

    #[test]
    fn tests_comments_and_inner_modules_form_no_cycle() {
        let tests = "#[cfg(test)]\nmod tests {\n    use crate::a::X;\n}\n";
        let found = cycles(&[
            ("a.rs", "use crate::b::Y;"),
            ("b.rs", &format!("/// See [`crate::a`].\n{tests}")),
            ("b/inner.rs", "use super::a::Z;"),
            ("b/tests.rs", "use crate::a::X;"),
        ]);
        assert!(found.is_empty(), "{found:?}");
    }
}
