//! Mutants: the shipped code with one rule left out, to test whether tests and simulations find the
//! bug.
//!
//! A protocol's mutants are among its options, because a script may mix them with correct replicas.
//! Log, store and replica list theirs with [`thread_mutants!`](crate::thread_mutants): each is
//! switched on for one thread, because a simulated cluster runs on a single thread. Without the
//! cargo feature `mutants` they are compiled out and cost nothing.

/// The length in bytes of the name that `kebab` returns for this identifier.
#[doc(hidden)]
#[must_use]
pub const fn kebab_len(name: &str) -> usize {
    let mut at = 1;
    let mut hyphens = 0;
    while at < name.len() {
        hyphens += name.as_bytes()[at].is_ascii_uppercase() as usize;
        at += 1;
    }
    name.len() + hyphens
}

/// The name on command lines for an identifier: `CommitOldTerm` becomes `commit-old-term`. `LENGTH`
/// must be `kebab_len(name)`.
#[doc(hidden)]
#[must_use]
pub const fn kebab<const LENGTH: usize>(name: &str) -> [u8; LENGTH] {
    let mut out = [b'-'; LENGTH];
    let mut at = 0;
    let mut to = 0;
    while at < name.len() {
        let letter = name.as_bytes()[at];
        if letter.is_ascii_uppercase() && at > 0 {
            to += 1;
        }
        out[to] = letter.to_ascii_lowercase();
        at += 1;
        to += 1;
    }
    out
}

/// Declares mutants: a description for each; the name on command lines follows from the identifier.
#[macro_export]
macro_rules! mutants {
    ($($(#[doc = $story:literal])+ $mutant:ident,)+) => {
        /// A rule that is left out.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $($(#[doc = $story])+ $mutant,)+
        }

        impl Mutant {
            /// All of them.
            pub const ALL: &[Mutant] = &[$(Mutant::$mutant,)+];

            /// Its name on command lines.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Mutant::$mutant => {
                        const LENGTH: usize = $crate::kebab_len(stringify!($mutant));
                        const NAME: [u8; LENGTH] = $crate::kebab(stringify!($mutant));
                        std::str::from_utf8(&NAME).expect("identifiers are ASCII")
                    })+
                }
            }

            /// A one-line description.
            #[must_use]
            pub fn story(self) -> &'static str {
                match self { $(Mutant::$mutant => concat!($($story),+),)+ }
            }
        }
    };
}

/// Declares mutants that are switched on for a thread.
#[macro_export]
macro_rules! thread_mutants {
    ($($list:tt)+) => {
        $crate::mutants! { $($list)+ }

        impl Mutant {
            /// Whether the mutant is active on this thread.
            #[cfg(feature = "mutants")]
            #[must_use]
            pub fn is_on(self) -> bool {
                ACTIVE.get() == Some(self)
            }

            /// Whether the mutant is active on this thread: never, in this build.
            #[cfg(not(feature = "mutants"))]
            #[inline]
            #[must_use]
            pub fn is_on(self) -> bool {
                false
            }

            /// Activates a mutant on this thread, or none.
            #[cfg(feature = "mutants")]
            pub fn activate(mutant: Option<Mutant>) {
                ACTIVE.set(mutant);
            }
        }

        #[cfg(feature = "mutants")]
        std::thread_local! {
            static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
        }
    };
}

/// Plants a mutant on a line of its own. Without that line, the code is the code that ships.
///
/// | form | effect while the mutant is active |
/// |---|---|
/// | `mutant!(SkipsSync => return Ok(()));` | runs the expression |
/// | `mutant!(VotesTwice => let has_voted = false);` | gives a local variable another value |
///
/// The enum `Mutant` must be in scope. A protocol keeps its mutant in its options, so it names the
/// replica first: `mutant!(self, VotesTwice => ...)` asks `self.has(Mutant::VotesTwice)`.
#[macro_export]
macro_rules! mutant {
    ($name:ident => let $variable:ident = $value:expr) => {
        let $variable = if Mutant::$name.is_on() { $value } else { $variable };
    };
    ($name:ident => $effect:expr) => {
        if Mutant::$name.is_on() {
            $effect;
        }
    };
    ($owner:expr, $name:ident => let $variable:ident = $value:expr) => {
        let $variable = if $owner.has(Mutant::$name) { $value } else { $variable };
    };
    ($owner:expr, $name:ident => $effect:expr) => {
        if $owner.has(Mutant::$name) {
            $effect;
        }
    };
}

#[cfg(test)]
#[allow(unreachable_pub, reason = "the macro makes public items")]
mod tests {
    mutants! {
        /// One.
        CommitOldTerm,
        /// Another.
        Silent,
    }

    /// Names on command lines are those of the code, in lower case with hyphens.
    #[test]
    fn names_follow_from_identifiers() {
        let names: Vec<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
        assert_eq!(names, ["commit-old-term", "silent"]);
        assert!(Mutant::Silent.story().contains("Another"));
    }
}
