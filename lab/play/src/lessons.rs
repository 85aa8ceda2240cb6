//! Lists everything that the playground's page can open by name, and finds the script for a name.
//! There are two kinds:
//!
//! - The *lessons* of the [course](crate::course) are written for students, and are on the menu.
//! - The *stories* are the scripts of [`crate::scripts`]. `lessons.txt` gives each of them a title,
//!   a question and its answer. They open only by name, as in `synod play raft/figure-8`. Most are
//!   *golden traces*: scripts with their expected output, which the tests of the protocols replay.

use serde_json::{Value, json};
use synod_sim::script::plain;

use crate::course;
use crate::scripts::{GOLDEN_TRACES, OWN_STORIES};

/// A chapter of `lessons.txt`. It begins with a line `== TITLE`.
struct StoryChapter {
    title: &'static str,
    stories: Vec<Story>,
}

/// A line of `lessons.txt`, of the form `NAME | TITLE | QUESTION | ANSWER`.
struct Story {
    /// The directory and the file of the script, such as `raft/figure-8`.
    name: &'static str,
    title: &'static str,
    question: &'static str,
    answer: &'static str,
}

impl Story {
    /// Returns `None` for a line with fewer than four columns, such as an empty line.
    fn parse(line: &'static str) -> Option<Story> {
        let mut columns = line.split(" | ");
        Some(Story {
            name: columns.next()?,
            title: columns.next()?,
            question: columns.next()?,
            answer: columns.next()?,
        })
    }

    /// The protocol that runs the story. The script's directory is named after it.
    fn protocol(&self) -> &'static str {
        let directory = self.name.split('/').next().unwrap_or_default();
        // The directory `primary-backup-async` names no protocol. Its scripts run primary-backup,
        // and select the asynchronous mode themselves, with the option `replication=async`.
        directory.strip_suffix("-async").unwrap_or(directory)
    }

    /// The story's entry in the page's contents. The page gets the script from the route
    /// `story/NAME`, with the name in the field `story`.
    fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "story": self.name,
            "protocol": self.protocol(),
            "title": self.title,
            "question": self.question,
            "answer": self.answer,
        })
    }
}

/// Parses `lessons.txt`. It skips `#` comments, malformed lines, and a story before the first
/// chapter. A story that is skipped by mistake makes the test `every_story_is_one_lesson` fail.
fn story_chapters() -> Vec<StoryChapter> {
    let mut chapters: Vec<StoryChapter> = Vec::new();
    for line in include_str!("lessons.txt").lines().filter(|line| !line.starts_with('#')) {
        if let Some(title) = line.strip_prefix("== ") {
            chapters.push(StoryChapter { title, stories: Vec::new() });
        } else if let Some(story) = Story::parse(line)
            && let Some(chapter) = chapters.last_mut()
        {
            chapter.stories.push(story);
        }
    }
    chapters
}

/// Lists all chapters for the page, those of the course first. The page puts a chapter on its menu
/// only if `course` is true. It needs the stories too, for their protocols, titles and questions.
pub(crate) fn chapters() -> Value {
    let mut chapters = Vec::new();
    for chapter in course::CHAPTERS.iter() {
        chapters.push(json!({"title": chapter.title, "course": true, "lessons": chapter.lessons}));
    }
    for chapter in story_chapters() {
        let stories: Vec<Value> = chapter.stories.iter().map(Story::to_json).collect();
        chapters.push(json!({"title": chapter.title, "course": false, "lessons": stories}));
    }
    chapters.into()
}

/// Returns the script of the lesson or story with this name. It has only commands and comments:
/// neither the tags of a lesson (such as `# question:`), nor the expected effects of a golden
/// trace.
pub(crate) fn script(name: &str) -> Option<String> {
    if let Some(lesson) = course::lessons().find(|lesson| lesson.name == name) {
        return Some(lesson.script.clone());
    }
    let mut stories = GOLDEN_TRACES.iter().chain(OWN_STORIES);
    let (_, text) = stories.find(|(story_name, _)| *story_name == name)?;
    Some(plain(text))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::protocols;
    use crate::whys::{WHYS, subject};

    fn stories() -> Vec<Story> {
        story_chapters().into_iter().flat_map(|chapter| chapter.stories).collect()
    }

    /// Counts the golden traces in the repository, which has a directory for each protocol.
    fn count_golden_files() -> usize {
        let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../consensus/protocols/tests/golden");
        let mut count = 0;
        for directory in std::fs::read_dir(golden).expect("the golden traces") {
            let directory = directory.expect("a directory").path();
            count += std::fs::read_dir(directory).expect("traces").count();
        }
        count
    }

    /// Every golden trace is listed once, and every story has a script and a protocol.
    #[test]
    fn every_story_is_one_lesson() {
        let stories = stories();
        let listed: BTreeSet<&str> = stories.iter().map(|story| story.name).collect();
        assert_eq!(listed.len(), stories.len(), "a story is listed twice");
        let embedded: BTreeSet<&str> =
            GOLDEN_TRACES.iter().chain(OWN_STORIES).map(|(name, _)| *name).collect();
        assert_eq!(listed, embedded);
        assert_eq!(count_golden_files(), GOLDEN_TRACES.len());
        for story in &stories {
            assert!(protocols::find(story.protocol()).is_some(), "{}", story.name);
        }
    }

    /// A student has the page and the papers, but neither our tests nor our sources.
    #[test]
    fn no_text_cites_the_repository() {
        let chapters = chapters();
        let mut texts = vec![chapters.to_string(), include_str!("whys.txt").to_owned()];
        for chapter in chapters.as_array().expect("chapters") {
            for lesson in chapter["lessons"].as_array().expect("lessons") {
                texts.push(script(lesson["story"].as_str().expect("a name")).expect("a script"));
            }
        }
        let forbidden_words = ["test", "tests", "golden", "design", "mutant"];
        let forbidden_endings = [".rs", ".md", ".trace", ".txt"];
        for text in texts {
            let text = text.to_lowercase();
            // A dot stays in its word, so that `log.rs` is seen as a file. A sentence's final dot
            // is then trimmed, so that `test.` is seen as `test`.
            for word in text.split(|letter: char| !letter.is_alphanumeric() && letter != '.') {
                let word = word.trim_end_matches('.');
                let is_file = forbidden_endings.iter().any(|ending| word.ends_with(ending));
                assert!(!is_file && !forbidden_words.contains(&word), "`{word}` in {text}");
            }
        }
    }

    /// Every story can be played to its end, and `whys.txt` has an explanation for each of its
    /// effects. The page's hash of the effects equals that of `synod simulate script`, so both run
    /// a script alike.
    #[test]
    fn every_story_can_be_played_and_explained() {
        // These effects only report a replica's state, so they need no reason.
        let reports = ["is", "holds", "applied"];
        let mut unexplained = BTreeSet::new();
        for story in stories() {
            let protocol = protocols::find(story.protocol()).expect("a protocol");
            let text = script(story.name).expect("a script");
            let played = (protocol.play)(&text, 0, &WHYS);
            assert!(played.error.is_none(), "{}: {:?}", story.name, played.error);

            let (_, hash) = (protocol.replay)(&text).expect("the same script");
            let last = played.frames.last().expect("a frame");
            assert_eq!(last.hash, format!("{hash:016x}"), "{}", story.name);

            for effect in played.frames.iter().flat_map(|frame| &frame.explanation.effects) {
                // Sending a message has no subject, because the message is explained when it
                // arrives.
                let Some(subject) = subject(effect) else { continue };
                let needs_reason = !reports.contains(&subject.as_str());
                if needs_reason && WHYS.of(protocol.name, &subject).is_none() {
                    unexplained.insert(format!("{} {subject}", protocol.name));
                }
            }
        }
        assert_eq!(unexplained, BTreeSet::new());
    }
}
