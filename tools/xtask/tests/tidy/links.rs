//! The links of the README and the manual, and the pages that programs, scripts and alert rules
//! name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::{complain, files, root};

/// More links from the README into the manual would leave a newcomer without a first step.
const README_LINKS_MAX: usize = 12;

#[derive(Default)]
struct Page {
    /// Those within the repository.
    links: Vec<String>,
    anchors: BTreeSet<String>,
}

impl Page {
    fn parse(text: &str) -> Page {
        let mut page = Page::default();
        let mut heading = String::new();
        for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. })
                    if !dest_url.contains(':') =>
                {
                    page.links.push(dest_url.into_string());
                }
                Event::Start(Tag::Heading { .. }) => heading.clear(),
                Event::Text(text) | Event::Code(text) => heading += &text,
                Event::End(TagEnd::Heading(_)) => {
                    // As GitHub derives it.
                    heading.retain(|letter| letter.is_alphanumeric() || " -_".contains(letter));
                    page.anchors.insert(heading.to_lowercase().replace(' ', "-"));
                }
                _ => {}
            }
        }
        page
    }
}

/// All Markdown files, by canonical path.
struct Pages(BTreeMap<PathBuf, Page>);

impl Pages {
    fn read() -> Pages {
        let read = |path: PathBuf| {
            (canonical(&path), Page::parse(&fs::read_to_string(root().join(path)).expect("text")))
        };
        Pages(
            files()
                .into_iter()
                .filter(|path| path.extension().is_some_and(|it| it == "md"))
                .map(read)
                .collect(),
        )
    }

    /// The file that a link leads to; `None` if the file or its heading does not exist.
    fn follow(&self, from: &Path, link: &str) -> Option<PathBuf> {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if path.is_empty() {
            from.to_owned()
        } else {
            from.parent()?.join(path).canonicalize().ok()?
        };
        (anchor.is_empty() || self.0.get(&target)?.anchors.contains(anchor)).then_some(target)
    }
}

fn canonical(path: impl AsRef<Path>) -> PathBuf {
    root().join(path).canonicalize().expect("the file exists")
}

#[test]
fn links_lead_to_files_and_headings() {
    let pages = Pages::read();
    let mut problems = Vec::new();
    for (path, page) in &pages.0 {
        let broken = page.links.iter().filter(|link| pages.follow(path, link).is_none());
        problems.extend(broken.map(|link| format!("{}: {link}", path.display())));
    }
    complain(&problems, "every link leads to a file, and to a heading in it");
    let found = ["#manual", "#no-such-heading", "no-such-file"]
        .map(|link| pages.follow(&canonical("README.md"), link).is_some());
    assert_eq!(found, [true, false, false]);
}

/// Messages, comments, recipes and alert rules name pages by their path from the root.
#[test]
fn pages_that_are_named_outside_the_manual_exist() {
    let pages = Pages::read();
    let mut problems = Vec::new();
    for path in files() {
        let text = fs::read_to_string(root().join(&path)).unwrap_or_default();
        for (at, _) in text.match_indices("docs/") {
            // A placeholder such as NAME or {name} ends the word before its extension.
            let ends =
                |letter: char| !matches!(letter, 'a'..='z' | '0'..='9' | '/' | '-' | '.' | '#');
            let link = text[at..].split(ends).next().unwrap_or_default().trim_end_matches('.');
            if link.contains(".md") && pages.follow(&canonical("README.md"), link).is_none() {
                problems.push(format!("{}: {link}", path.display()));
            }
        }
    }
    complain(&problems, "every page that is named exists");
}

#[test]
fn few_links_of_the_readme_lead_to_every_page() {
    let pages = Pages::read();
    let mut queue = vec![canonical("README.md")];
    assert!(
        pages.0[&queue[0]].links.iter().filter(|link| link.starts_with("docs/")).count()
            <= README_LINKS_MAX
    );
    let mut reached = BTreeSet::new();
    while let Some(path) = queue.pop() {
        let links = pages.0.get(&path).into_iter().flat_map(|page| &page.links);
        queue.extend(
            links
                .filter_map(|link| pages.follow(&path, link))
                .filter(|target| reached.insert(target.clone())),
        );
    }
    let lost = pages
        .0
        .keys()
        .filter(|path| path.starts_with(canonical("docs")) && !reached.contains(*path));
    complain(
        &lost.map(|path| path.display().to_string()).collect::<Vec<_>>(),
        "links lead from the README to every page",
    );
}
