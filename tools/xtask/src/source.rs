//! Finds the limits of one source file: constants `..._MAX` and `..._MIN`, and such fields that a
//! `Default` or the protocols' `options!` fills in, each with its doc comment.

use std::collections::BTreeMap;

use syn::parse::{ParseStream, Parser as _};
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, Item};

/// The macros that declare a protocol's options; the second adds those of all protocols with a
/// leader.
const OPTIONS: [&str; 2] = ["options", "leader_options"];

/// A limit as it stands in its file.
pub(crate) struct Raw {
    pub(crate) name: String,
    pub(crate) expression: Expr,
    pub(crate) explanation: String,
    /// The default of a field, not a constant.
    pub(crate) field: bool,
}

/// Gathers the limits of one file, and every constant that they may be made of.
#[derive(Default)]
pub(crate) struct Reader {
    pub(crate) file: String,
    pub(crate) source: String,
    pub(crate) found: Vec<Raw>,
    pub(crate) constants: BTreeMap<String, Expr>,
    /// The doc comments of fields, under `Type::field`.
    fields: BTreeMap<String, String>,
    /// What the constant right before this one is explained with: one comment may stand for a pair.
    before: String,
    /// The type whose `Default` is being read.
    default_of: Option<String>,
    /// Why options could not be read.
    unread: Option<syn::Error>,
}

impl Reader {
    /// Reads a file, which is named from the workspace's root.
    ///
    /// # Errors
    /// When it, or options in it, cannot be parsed.
    pub(crate) fn read(file: String, source: String) -> syn::Result<Reader> {
        let parsed = syn::parse_file(&source)?;
        let mut reader = Reader { file, source, ..Reader::default() };
        reader.visit_file(&parsed);
        reader.unread.take().map_or(Ok(reader), Err)
    }

    fn constant(&mut self, name: String, attributes: &[Attribute], expression: &Expr) {
        let own = comment(attributes);
        let explanation = if own.is_empty() { self.before.clone() } else { own };
        self.before.clone_from(&explanation);
        if is_limit(&name) {
            self.found.push(Raw {
                name: name.clone(),
                expression: expression.clone(),
                explanation,
                field: false,
            });
        }
        self.constants.insert(name, expression.clone());
    }

    fn options(&mut self, declared: syn::Result<Vec<(String, Vec<Attribute>, Expr)>>) {
        match declared {
            Ok(declared) => declared.into_iter().for_each(|(name, attributes, default)| {
                self.filled_in("Options", &name, &comment(&attributes), &default);
            }),
            Err(error) => self.unread = Some(error),
        }
    }

    /// The default of a field, unless it is a constant that is a limit itself.
    fn filled_in(&mut self, of: &str, name: &str, explanation: &str, default: &Expr) {
        let named = |path: &syn::ExprPath| {
            path.path.segments.last().is_some_and(|it| is_limit(&it.ident.to_string()))
        };
        if !is_limit(&name.to_uppercase()) || matches!(default, Expr::Path(path) if named(path)) {
            return;
        }
        // Every protocol has its `Options`: its folder tells them apart.
        let folder =
            self.file.rsplit('/').skip(1).find(|folder| *folder != "src").unwrap_or_default();
        let name = format!("{}::{name}", if of == "Options" { folder } else { of });
        self.found.push(Raw {
            name,
            expression: default.clone(),
            explanation: explanation.to_owned(),
            field: true,
        });
    }
}

impl<'ast> Visit<'ast> for Reader {
    fn visit_item(&mut self, item: &'ast Item) {
        if let Item::Const(item) = item {
            return self.constant(item.ident.to_string(), &item.attrs, &item.expr);
        }
        self.before.clear();
        match item {
            Item::Mod(module) if module.attrs.iter().any(is_test) => {}
            Item::Struct(item) => {
                for field in &item.fields {
                    let Some(name) = &field.ident else { continue };
                    self.fields.insert(format!("{}::{name}", item.ident), comment(&field.attrs));
                }
            }
            Item::Macro(item) if OPTIONS.iter().any(|name| item.mac.path.is_ident(name)) => {
                self.options(item.mac.parse_body_with(declared_options));
            }
            // What such a macro adds for several protocols stands before the protocol's own.
            Item::Macro(item) if item.ident.as_ref().is_some_and(|name| name == OPTIONS[1]) => {
                let source = std::mem::take(&mut self.source);
                let defined = source
                    .split(&format!("macro_rules! {}", OPTIONS[1]))
                    .nth(1)
                    .unwrap_or_default();
                let added = defined.split("pub struct Options {").nth(2).unwrap_or_default();
                let added = added.split("$(").next().unwrap_or_default();
                self.options(
                    declared_options.parse_str(&format!("pub struct Options {{ {added} }}")),
                );
                self.source = source;
            }
            Item::Impl(item) => {
                let implemented = item.trait_.as_ref().and_then(|(path, _)| path.segments.last());
                if implemented.is_some_and(|it| it.ident == "Default")
                    && let syn::Type::Path(of) = &*item.self_ty
                {
                    self.default_of = of.path.segments.last().map(|it| it.ident.to_string());
                }
                visit::visit_item_impl(self, item);
                self.default_of = None;
            }
            _ => visit::visit_item(self, item),
        }
    }

    fn visit_impl_item_const(&mut self, item: &'ast syn::ImplItemConst) {
        self.constant(item.ident.to_string(), &item.attrs, &item.expr);
    }

    fn visit_field_value(&mut self, field: &'ast syn::FieldValue) {
        let (Some(of), syn::Member::Named(name)) = (self.default_of.clone(), &field.member) else {
            return;
        };
        let name = name.to_string();
        let explanation = self.fields.get(&format!("{of}::{name}")).cloned().unwrap_or_default();
        self.filled_in(&of, &name, &explanation, &field.expr);
    }
}

/// The names, comments and defaults of the protocols' macro `options! { pub struct Options { name:
/// type = default, .. } }`.
fn declared_options(input: ParseStream) -> syn::Result<Vec<(String, Vec<Attribute>, Expr)>> {
    Attribute::parse_outer(input)?;
    input.parse::<syn::Visibility>()?;
    input.parse::<syn::Token![struct]>()?;
    input.parse::<syn::Ident>()?;
    let body;
    syn::braced!(body in input);
    // What else the macro is told.
    input.step(|cursor| {
        let mut rest = *cursor;
        while let Some((_, next)) = rest.token_tree() {
            rest = next;
        }
        Ok(((), rest))
    })?;
    let mut options = Vec::new();
    while !body.is_empty() {
        let attributes = Attribute::parse_outer(&body)?;
        let name: syn::Ident = body.parse()?;
        body.parse::<syn::Token![:]>()?;
        body.parse::<syn::Type>()?;
        body.parse::<syn::Token![=]>()?;
        options.push((name.to_string(), attributes, body.parse()?));
        if !body.is_empty() {
            body.parse::<syn::Token![,]>()?;
        }
    }
    Ok(options)
}

fn is_limit(name: &str) -> bool {
    name.split('_').skip(1).any(|part| part == "MAX" || part == "MIN")
}

fn is_test(attribute: &Attribute) -> bool {
    attribute.path().is_ident("cfg")
        && attribute.parse_args::<syn::Ident>().is_ok_and(|condition| condition == "test")
}

/// The first paragraph of a doc comment on one line, with the names of its links alone.
fn comment(attributes: &[Attribute]) -> String {
    let mut lines = Vec::new();
    for attribute in attributes.iter().filter(|it| it.path().is_ident("doc")) {
        let syn::Meta::NameValue(meta) = &attribute.meta else { continue };
        let Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(text), .. }) = &meta.value else {
            continue;
        };
        lines.push(text.value().trim().to_owned());
    }
    let text = lines.split(String::is_empty).next().unwrap_or_default().join(" ");
    without_links(&text).replace('|', "\\|")
}

/// `[name]` and `[name](target)` become `name`: their targets mean something to rustdoc alone.
fn without_links(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once('[') {
        let Some((name, after)) = behind.split_once(']') else { break };
        plain.push_str(before);
        plain.push_str(name);
        rest = after
            .strip_prefix('(')
            .and_then(|target| target.split_once(')'))
            .map_or(after, |(_, after)| after);
    }
    plain + rest
}
