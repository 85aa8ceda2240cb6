//! Decides which events are logged, by a filter such as `warn,synod_node=debug`.
//!
//! The syntax is that of `tracing-subscriber`'s `EnvFilter`: directives of the form
//! `target[span{field=value}]=level`, separated by commas, in which each part is optional.
//! `EnvFilter` needs a regex engine to match the values in spans. Synod opens no spans, so here a
//! directive that names a span or a value is accepted and selects nothing.

use tracing::Metadata;
use tracing::level_filters::LevelFilter;

/// A parsed filter. The default logs nothing.
#[derive(Default)]
pub(crate) struct LogFilter {
    directives: Vec<Directive>,
}

/// The level for the events of some modules.
struct Directive {
    /// A prefix of the event's target, which is its module path. Empty for all targets.
    target: String,
    condition: Condition,
    level: LevelFilter,
}

/// The part of a directive in square brackets.
#[derive(PartialEq)]
enum Condition {
    Always,
    /// `[{name}]` selects the events that have this field.
    HasField(String),
    /// `[span]` and `[{name=value}]` select no event.
    InSpan,
}

impl LogFilter {
    /// Parses a filter. Returns `None` if any directive is malformed.
    pub(crate) fn parse(text: &str) -> Option<LogFilter> {
        let parts = text.split(',').filter(|part| !part.is_empty());
        let directives = parts.map(Directive::parse).collect::<Option<_>>()?;
        Some(LogFilter { directives })
    }

    /// The most verbose level of any directive.
    pub(crate) fn level_max(&self) -> LevelFilter {
        self.directives.iter().map(|directive| directive.level).max().unwrap_or(LevelFilter::OFF)
    }

    /// Whether to log an event. The most specific directive that selects the event decides, and of
    /// equally specific ones the last.
    pub(crate) fn enables(&self, event: &Metadata<'_>) -> bool {
        self.directives
            .iter()
            .filter(|directive| directive.selects(event))
            .max_by_key(|directive| {
                (directive.target.len(), directive.condition != Condition::Always)
            })
            .is_some_and(|directive| *event.level() <= directive.level)
    }
}

impl Directive {
    fn parse(text: &str) -> Option<Directive> {
        let text = text.trim();
        if !text.starts_with(|first: char| first.is_alphanumeric() || "[-:_".contains(first)) {
            return None;
        }
        if let Ok(level) = text.parse() {
            return Some(Directive { target: String::new(), condition: Condition::Always, level });
        }
        let (target, rest) = text.split_at(text.find(['[', '=']).unwrap_or(text.len()));
        let (condition, rest) = match rest.strip_prefix('[') {
            Some(rest) => {
                let (inside, rest) = rest.rsplit_once(']')?;
                (Condition::parse(inside)?, rest)
            }
            None => (Condition::Always, rest),
        };
        // As in `EnvFilter`, a directive without a level enables all levels.
        let level = match rest {
            "" | "=" => LevelFilter::TRACE,
            _ => rest.strip_prefix('=')?.parse().ok()?,
        };
        Some(Directive { target: target.to_owned(), condition, level })
    }

    fn selects(&self, event: &Metadata<'_>) -> bool {
        let meets_condition = match &self.condition {
            Condition::Always => true,
            Condition::HasField(name) => event.fields().field(name).is_some(),
            Condition::InSpan => false,
        };
        meets_condition && event.target().starts_with(&self.target)
    }
}

impl Condition {
    fn parse(text: &str) -> Option<Condition> {
        let Some((span, rest)) = text.split_once('{') else { return Some(Condition::InSpan) };
        let field = rest.strip_suffix('}')?;
        if field.is_empty() {
            None
        } else if span.is_empty() && !field.contains('=') {
            Some(Condition::HasField(field.to_owned()))
        } else {
            Some(Condition::InSpan)
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing::callsite::Callsite;
    use tracing::metadata::Kind;

    use super::*;

    /// The letters of the events that `filter` lets through.
    fn logged(filter: &str) -> String {
        macro_rules! event {
            ($name:literal, $target:literal, $level:ident, $field:ident) => {
                tracing::callsite! { name: $name, kind: Kind::EVENT, target: $target, level: Level::$level, fields: $field }.metadata()
            };
        }
        let events = [
            event!("a", "synod_node", WARN, term),
            event!("b", "synod_node::leases", DEBUG, lease),
            event!("c", "synod_net", INFO, peer),
            event!("d", "h2", TRACE, frame),
        ];
        let filter = LogFilter::parse(filter).expect(filter);
        let enabled: Vec<_> = events.into_iter().filter(|event| filter.enables(event)).collect();
        assert!(enabled.iter().all(|event| *event.level() <= filter.level_max()));
        enabled.iter().map(|event| event.name()).collect()
    }

    #[test]
    fn the_most_specific_directive_decides() {
        for (filter, expected) in [
            ("", ""),
            ("off", ""),
            ("info", "ac"),
            ("DEBUG", "abc"),
            ("5", "abcd"),
            (",warn,,", "a"),
            ("trace,warn", "a"),
            ("h2", "d"),
            ("h2=", "d"),
            ("synod=info", "ac"),
            ("synod_node=off,trace", "cd"),
            ("synod_node::leases=debug,synod_node=error", "b"),
            ("[{lease}]=debug,warn", "ab"),
            ("synod[{peer}]=off,synod", "ab"),
        ] {
            assert_eq!(logged(filter), expected, "{filter}");
        }
    }

    #[test]
    fn directives_for_spans_are_accepted_and_select_nothing() {
        for directive in ["[]", "[call]", "h2[call]=trace", "[call{peer}]", "[{peer=[0-9]+}]=info"]
        {
            assert_eq!(logged(&format!("warn,{directive}")), "a", "{directive}");
        }
    }

    #[test]
    fn malformed_filters_are_refused() {
        for filter in [" ", "=info", "info,h2=loud", "a=b=c", "[call", "[{}]", "[{a]", "[a]b", "*"]
        {
            assert!(LogFilter::parse(filter).is_none(), "{filter}");
        }
    }
}
