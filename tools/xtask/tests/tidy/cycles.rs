//! The files of a crate do not import each other in a cycle.
//!
//! Imports are the `use` declarations at the top level of a file. A `mod.rs` or `lib.rs` is the
//! entrance to its directory: what the files in it take from there does not count, nor does what it
//! re-exports from them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use syn::{Item, UseTree, Visibility};

use super::{complain, rust_sources};

/// The modules that each module imports. A module is named by its file: `store/kv/src/op`,
/// `store/kv/src/auth`.
type Imports = BTreeMap<PathBuf, BTreeSet<PathBuf>>;

fn module_of(file: &Path) -> PathBuf {
    match ["mod.rs", "lib.rs", "main.rs"].iter().any(|name| file.ends_with(name)) {
        true => file.parent().expect("a directory").to_owned(),
        false => file.with_extension(""),
    }
}

/// Follows a `use` tree from the module `at`, and collects the modules in which its paths end.
fn resolve(tree: &UseTree, at: &Path, modules: &BTreeSet<PathBuf>, found: &mut Vec<PathBuf>) {
    let (name, rest) = match tree {
        UseTree::Group(group) => {
            return group.items.iter().for_each(|tree| resolve(tree, at, modules, found));
        }
        UseTree::Glob(_) => return found.push(at.to_owned()),
        UseTree::Path(path) => (&path.ident, Some(&path.tree)),
        UseTree::Name(name) => (&name.ident, None),
        UseTree::Rename(rename) => (&rename.ident, None),
    };
    let next = match name.to_string().as_str() {
        "crate" => {
            at.ancestors().find(|directory| directory.ends_with("src")).expect("a crate").to_owned()
        }
        "super" => at.parent().expect("a parent module").to_owned(),
        "self" => at.to_owned(),
        child => at.join(child),
    };
    match rest {
        _ if !modules.contains(&next) => found.push(at.to_owned()),
        Some(rest) => resolve(rest, &next, modules, found),
        None => found.push(next),
    }
}

fn imports() -> Imports {
    let mut sources = rust_sources();
    sources.retain(|(file, _)| file.iter().any(|part| part == "src"));
    let modules: BTreeSet<PathBuf> = sources.iter().map(|(file, _)| module_of(file)).collect();
    let mut imports = Imports::new();
    for (file, text) in &sources {
        let module = module_of(file);
        for item in syn::parse_file(text).expect("Rust").items {
            let Item::Use(declaration) = item else { continue };
            let mut found = Vec::new();
            resolve(&declaration.tree, &module, &modules, &mut found);
            found.retain(|other| !module.starts_with(other));
            if !matches!(declaration.vis, Visibility::Inherited) {
                found.retain(|other| !other.starts_with(&module));
            }
            imports.entry(module.clone()).or_default().extend(found);
        }
    }
    imports
}

/// Whether a chain of imports leads from `from` to `to`.
fn reaches(imports: &Imports, from: &PathBuf, to: &PathBuf) -> bool {
    let mut seen = BTreeSet::new();
    let mut pending = vec![from];
    while let Some(module) = pending.pop() {
        if seen.insert(module) {
            pending.extend(imports.get(module).into_iter().flatten());
        }
    }
    seen.contains(to)
}

/// A file can be understood without the files that use it.
#[test]
fn files_import_each_other_in_one_direction() {
    let imports = imports();
    assert!(imports.values().flatten().count() > 1000, "too few imports were found");
    let mut problems = Vec::new();
    for (module, others) in &imports {
        for other in others.iter().filter(|other| reaches(&imports, other, module)) {
            problems.push(format!("{} imports {}", module.display(), other.display()));
        }
    }
    complain(&problems, "no import cycles: move what both files need into a lower one");
}
