//! The course: lessons that are written for a student, and are read in order.
//!
//! A lesson is a file in `course/` with a [script](synod_sim::script): commands for a simulated
//! cluster, and `#` comments. Blank lines divide it into *blocks*. A block is one step of the
//! lesson: the page runs its commands, and shows its comments to the student. A comment that begins
//! with one of these *tags* is not shown there, but is data about the lesson:
//!
//! | tag | meaning |
//! |---|---|
//! | `protocol:`, `title:` | the protocol that runs, and the lesson's title |
//! | `question:` | the question; it is asked at the end of its block |
//! | `right:`, `wrong:` | the choices, in the order in which they are offered |
//! | `answer:` | a paragraph of the explanation that follows the last step |
//! | `level:` | the consistency level that is taught, as `synod check --require` names it |
//! | `allowed:`, `forbidden:` | a history that this level allows or forbids, and a remark |
//! | `check:` | a fact that holds at the end of the block |
//!
//! An indented comment continues the tag before it. For example, this block is one step:
//!
//! ```text
//! # The leader crashes.
//! crash n1
//! # check: n1 is down
//! # question: Can the two other replicas
//! #   elect a leader?
//! # right: Yes
//! # wrong: No
//! ```
//!
//! Tests keep the lessons true when the protocols change: `course/tests.rs` compares each `check:`
//! with the run, and another test gives each example history to the checker.

use std::sync::LazyLock;

use serde::Serialize;

#[cfg(test)]
mod tests;

/// Embeds the files of `course/`, from lists of the form `"CHAPTER": "LESSON" "LESSON";`.
macro_rules! chapters {
    ($($title:literal: $($name:literal)*;)*) => {
        &[$(($title, &[$(($name, include_str!(concat!("course/", $name, ".trace")))),*])),*]
    };
}

/// The title of each chapter, with the names and the texts of its lessons.
const FILES: &[(&str, &[(&str, &str)])] = chapters! {
    "The problem": "start" "cinemas" "properties";
    "Consistency": "linearizable" "sequential" "causal" "eventual" "replication";
    "Limits of consensus": "generals" "flp" "consensus" "cap";
    "Paxos": "paxos" "paxos-prepare" "multipaxos";
    "Raft": "raft" "raft-log" "raft-stale-candidate" "raft-old-term" "raft-stale-leader"
        "raft-members" "raft-snapshot";
    "Paxos and Raft compared": "paxos-duel" "multipaxos-gaps" "raft-gaps";
    "When replicas lie": "pbft" "pbft-quorum" "pbft-view-change" "pow";
};

/// The chapters of the course, in reading order.
pub(crate) static CHAPTERS: LazyLock<Vec<Chapter>> = LazyLock::new(|| {
    let mut chapters = Vec::new();
    for (title, files) in FILES {
        let lessons = files.iter().map(|(name, text)| Lesson::parse(name, text)).collect();
        chapters.push(Chapter { title, lessons });
    }
    chapters
});

pub(crate) struct Chapter {
    pub(crate) title: &'static str,
    pub(crate) lessons: Vec<Lesson>,
}

/// A lesson of the course. It is serialized as an entry of the page's contents.
#[derive(Default, Serialize)]
pub(crate) struct Lesson {
    /// The name in `synod play NAME` and in `#lesson=NAME`.
    pub(crate) name: &'static str,
    /// A copy of `name`, under the key by which the page identifies an entry of its contents. The
    /// page gets the script from the route `story/NAME`.
    story: &'static str,
    protocol: String,
    pub(crate) title: String,
    question: String,
    /// The step that ends with the question, counted from 0.
    question_step: usize,
    choices: Vec<String>,
    /// The index of the right choice in `choices`, or `None` if the file has no `right:` tag.
    right_choice: Option<usize>,
    /// The explanation, with a line feed between its paragraphs.
    answer: String,
    /// The consistency level that the lesson defines; empty if it defines none.
    level: String,
    /// Histories that the level allows or forbids.
    examples: Vec<Example>,
    /// The commands and the text of each step, without the tags.
    #[serde(skip)]
    pub(crate) script: String,
}

/// A *history*, which is the operations of some clients, that shows what a consistency level means.
#[derive(Serialize)]
struct Example {
    is_allowed: bool,
    /// The history, in the textbook notation of `synod check`. In `Ann: w(x,1); Bob: r(x,0)`, Ann
    /// writes 1 to `x`, and Bob reads 0 from `x`.
    history: String,
    remark: String,
}

/// All lessons of the course, in reading order.
pub(crate) fn lessons() -> impl Iterator<Item = &'static Lesson> {
    CHAPTERS.iter().flat_map(|chapter| &chapter.lessons)
}

impl Lesson {
    /// Separates the tags of a lesson's file from its script.
    fn parse(name: &'static str, text: &str) -> Lesson {
        let mut lesson = Lesson { name, story: name, ..Lesson::default() };
        let mut steps = Vec::new();
        for block in text.split("\n\n").map(Block::parse) {
            let step = steps.len();
            for (tag, value) in block.tags {
                lesson.set(tag, value, step);
            }
            // A block that has only tags, such as the title, is not a step.
            if !block.script.is_empty() {
                steps.push(block.script);
            }
        }
        // Each step ends with a line feed, so this restores the blank line between two steps, by
        // which the page tells them apart.
        lesson.script = steps.join("\n");
        lesson
    }

    /// Stores the value of a tag. `step` is the number of the step whose block has the tag, from 0.
    fn set(&mut self, tag: Tag, value: String, step: usize) {
        match tag {
            Tag::Protocol => self.protocol = value,
            Tag::Title => self.title = value,
            Tag::Question => {
                self.question = value;
                self.question_step = step;
            }
            Tag::Right => {
                self.right_choice = Some(self.choices.len());
                self.choices.push(value);
            }
            Tag::Wrong => self.choices.push(value),
            Tag::Answer => {
                if !self.answer.is_empty() {
                    self.answer.push('\n');
                }
                self.answer.push_str(&value);
            }
            Tag::Level => self.level = value,
            Tag::Allowed | Tag::Forbidden => {
                // The value is `HISTORY | REMARK`, or only a history.
                let (history, remark) = value.split_once(" | ").unwrap_or((&value, ""));
                self.examples.push(Example {
                    is_allowed: tag == Tag::Allowed,
                    history: history.to_owned(),
                    remark: remark.to_owned(),
                });
            }
            // Only the tests read checks.
            Tag::Check => {}
        }
    }
}

/// The tags of a lesson's file. The table at the top of this file has their meanings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tag {
    Protocol,
    Title,
    Question,
    Right,
    Wrong,
    Answer,
    Level,
    Allowed,
    Forbidden,
    Check,
}

impl Tag {
    /// Splits a line `# TAG: VALUE`. Returns `None` for any other line, so an ordinary comment may
    /// contain a colon.
    fn split(line: &str) -> Option<(Tag, &str)> {
        let (name, value) = line.strip_prefix("# ")?.split_once(": ")?;
        let tag = match name {
            "protocol" => Tag::Protocol,
            "title" => Tag::Title,
            "question" => Tag::Question,
            "right" => Tag::Right,
            "wrong" => Tag::Wrong,
            "answer" => Tag::Answer,
            "level" => Tag::Level,
            "allowed" => Tag::Allowed,
            "forbidden" => Tag::Forbidden,
            "check" => Tag::Check,
            _ => return None,
        };
        Some((tag, value))
    }
}

/// The lines between two blank lines of a lesson's file.
struct Block {
    /// Each tag with its value, in the order of the file.
    tags: Vec<(Tag, String)>,
    /// The lines without a tag: the step's text and its commands.
    script: String,
}

impl Block {
    fn parse(text: &str) -> Block {
        let mut block = Block { tags: Vec::new(), script: String::new() };
        for line in text.lines() {
            if let Some((tag, value)) = Tag::split(line) {
                block.tags.push((tag, value.to_owned()));
            } else if let Some(continuation) = line.strip_prefix("#   ")
                && let Some((_, value)) = block.tags.last_mut()
            {
                // An indented comment continues the block's latest tag. Before the first tag it has
                // nothing to continue, and stays in the script as ordinary text.
                value.push(' ');
                value.push_str(continuation);
            } else {
                block.script.push_str(line);
                block.script.push('\n');
            }
        }
        block
    }
}
