//! Finds the lesson that the user means in `synod play LESSON`.

use anyhow::{Result, bail};

use crate::course::{self, Lesson};
use crate::lessons;

/// Returns the names of the lessons on a topic of `synod tour`, or `None` if the text names no
/// topic. This crate does not depend on the tour, so the caller supplies the function.
pub type TopicLessons = fn(&str) -> Option<Vec<&'static str>>;

/// Returns the name of a lesson. `typed` may be that name, the lesson's number, a topic of the
/// tour, or words of the lesson's title; they are tried in this order.
///
/// # Errors
/// If there is no such lesson. The message lists the course.
pub(super) fn find(typed: &str, topic_lessons: TopicLessons) -> Result<String> {
    // All names are in lower case, but a user may well type `Raft`.
    let name = typed.trim().to_lowercase();
    if lessons::script(&name).is_some() {
        return Ok(name);
    }
    // The tour numbers its stops too, so a number must not reach `topic_lessons`.
    if name.chars().all(char::is_numeric) {
        let number: Option<usize> = name.parse().ok();
        let numbered = (1..).zip(course::lessons()).find(|(own, _)| Some(*own) == number);
        let Some((_, lesson)) = numbered else { bail!(unknown(typed)) };
        return Ok(lesson.name.to_owned());
    }

    let mut titled = course::lessons().filter(|lesson| has_in_title(lesson, &name));
    let found = match topic_lessons(typed) {
        Some(on_topic) => {
            let Some(&first) = on_topic.first() else {
                bail!(
                    "the course has no lesson on `{typed}`, but the tour has a run: `synod tour {typed}`"
                )
            };
            titled.map(|lesson| lesson.name).find(|own| on_topic.contains(own)).unwrap_or(first)
        }
        None => match titled.next() {
            Some(lesson) => lesson.name,
            None => bail!(unknown(typed)),
        },
    };
    Ok(found.to_owned())
}

/// Whether the words of `text` occur in the lesson's title, whole and in their order.
fn has_in_title(lesson: &Lesson, text: &str) -> bool {
    let wanted = words(text);
    !wanted.is_empty() && words(&lesson.title).windows(wanted.len()).any(|run| run == wanted)
}

fn words(text: &str) -> Vec<String> {
    let parts = text.split(|letter: char| !letter.is_alphanumeric());
    parts.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// The error for an unknown lesson, which lists the course.
fn unknown(typed: &str) -> String {
    let mut lines = vec![format!("there is no lesson `{typed}`. The course has these lessons:")];
    let mut number = 0;
    for chapter in course::CHAPTERS.iter() {
        lines.push(format!("\n{}", chapter.title));
        for lesson in &chapter.lessons {
            number += 1;
            // The width fits the longest name, `raft-stale-candidate`, and two spaces.
            lines.push(format!("  {number:>2}  {:<22}{}", lesson.name, lesson.title));
        }
    }
    lines.push("\nBegin with `synod play start`.".to_owned());
    lines.join("\n")
}
