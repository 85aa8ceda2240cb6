//! The lessons: stories with a question each, in the order of `lessons.txt`.

use serde_json::{Value, json};
use synod_sim::script::plain;

use super::scripts::{GOLDEN, OWN};

/// A line of the contents.
struct Lesson {
    /// Directory and name of its script; the directory begins with the protocol's name.
    story: &'static str,
    title: &'static str,
    question: &'static str,
    answer: &'static str,
}

impl Lesson {
    fn parse(line: &'static str) -> Option<Lesson> {
        let mut parts = line.split(" | ");
        let mut next = || parts.next();
        Some(Lesson { story: next()?, title: next()?, question: next()?, answer: next()? })
    }

    /// Asynchronous primary-backup has a directory of its own, and is no protocol of its own.
    fn protocol(&self) -> &'static str {
        let folder = self.story.split('/').next().unwrap_or_default();
        folder.strip_suffix("-async").unwrap_or(folder)
    }
}

/// The chapters with their lessons.
fn contents() -> Vec<(&'static str, Vec<Lesson>)> {
    let mut chapters: Vec<(&str, Vec<Lesson>)> = Vec::new();
    for line in include_str!("lessons.txt").lines().filter(|line| !line.starts_with('#')) {
        if let Some(title) = line.strip_prefix("== ") {
            chapters.push((title, Vec::new()));
        } else if let (Some(lesson), Some((_, lessons))) = (Lesson::parse(line), chapters.last_mut()) {
            lessons.push(lesson);
        }
    }
    chapters
}

/// The chapters for the page.
pub(super) fn chapters() -> Value {
    let lesson = |lesson: &Lesson| {
        json!({
            "story": lesson.story, "protocol": lesson.protocol(), "title": lesson.title,
            "question": lesson.question, "answer": lesson.answer,
        })
    };
    let chapter = |(title, lessons): &(&str, Vec<Lesson>)| json!({"title": title, "lessons": lessons.iter().map(lesson).collect::<Vec<_>>()});
    contents().iter().map(chapter).collect()
}

/// The script of a story, without the effects of a golden trace.
pub(super) fn script(story: &str) -> Option<String> {
    GOLDEN.iter().chain(OWN).find(|(name, _)| *name == story).map(|(_, text)| plain(text))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::whys::{Whys, subject};

    use super::super::protocols::ROWS;
    use super::*;

    /// Every golden trace is one lesson, and every lesson has a script and a protocol.
    #[test]
    fn every_story_is_one_lesson() {
        let lessons: Vec<Lesson> = contents().into_iter().flat_map(|(_, lessons)| lessons).collect();
        let listed: BTreeSet<&str> = lessons.iter().map(|lesson| lesson.story).collect();
        assert_eq!(listed.len(), lessons.len(), "a story is listed twice");
        let known: BTreeSet<&str> = GOLDEN.iter().chain(OWN).map(|(name, _)| *name).collect();
        assert_eq!(listed, known);
        let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../consensus/protocols/tests/golden");
        let folders = std::fs::read_dir(golden).expect("the golden traces");
        let files =
            folders.flat_map(|folder| std::fs::read_dir(folder.expect("a folder").path()).expect("traces"));
        assert_eq!(files.count(), GOLDEN.len());
        for lesson in &lessons {
            assert!(ROWS.iter().any(|row| row.name == lesson.protocol()), "{}", lesson.story);
        }
    }

    /// Every story can be played to its end, all that happens in it has a reason, and the page's hash is the one of
    /// `synod simulate script`.
    #[test]
    fn every_story_can_be_played_and_explained() {
        let whys = Whys::parse(include_str!("whys.txt"));
        let mut unexplained = BTreeSet::new();
        for lesson in contents().into_iter().flat_map(|(_, lessons)| lessons) {
            let row = ROWS.iter().find(|row| row.name == lesson.protocol()).expect("a protocol");
            let text = script(lesson.story).expect("a script");
            let played = (row.play)(&text, 0, &whys);
            assert!(played.error.is_none(), "{}: {:?}", lesson.story, played.error);
            let (_, hash) = (row.replay)(&text).expect("the same script");
            let last = played.frames.last().expect("a frame");
            assert_eq!(last.hash, format!("{hash:016x}"), "{}", lesson.story);
            for effect in played.frames.iter().flat_map(|frame| &frame.step.effects) {
                let what =
                    subject(effect).filter(|what| !["is", "holds", "applied"].contains(&what.as_str()));
                if let Some(what) = what.filter(|what| whys.of(row.name, what).is_none()) {
                    unexplained.insert(format!("{} {what}", row.name));
                }
            }
        }
        assert_eq!(unexplained, BTreeSet::new());
    }
}
