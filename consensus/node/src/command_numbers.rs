//! The numbers that a member gives to its commands. A reply finds its client by the number.
//!
//! Each run begins with [numbers of its own](crate::first_command_number). But a virtual machine
//! that is reverted with its memory continues the same run, and gives out the numbers again that it
//! had used after the machine's snapshot.

/// How many numbers after its last one a reverted process may have used and forgotten. It skips
/// that many when it notices the revert. Other runs of the member begin further away: a run's first
/// number follows the clock, which advances by this much each millisecond.
const FORGOTTEN_RANGE: u64 = 1 << 20;

/// The command numbers of one run.
///
/// Invariant: the run has proposed only numbers above `first`, up to `last`.
pub(crate) struct CommandNumbers {
    first: u64,
    last: u64,
}

impl CommandNumbers {
    /// Creates the numbers of a run whose commands are numbered above `first`.
    pub(crate) fn after(first: u64) -> CommandNumbers {
        CommandNumbers { first, last: first }
    }

    /// Returns the number for a new command.
    pub(crate) fn take_next(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Whether this run may have proposed a command with this number.
    pub(crate) fn is_taken(&self, number: u64) -> bool {
        number > self.first && number <= self.last
    }

    /// Whether this run is about to use this number. A committed command with such a number was
    /// proposed by this process at a time that it does not remember.
    pub(crate) fn is_upcoming(&self, number: u64) -> bool {
        number > self.last && number - self.last <= FORGOTTEN_RANGE
    }

    /// Skips the numbers that forgotten commands may have.
    pub(crate) fn skip_forgotten(&mut self) {
        self.last += FORGOTTEN_RANGE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands of other runs are replayed at every start, and must not look like forgotten ones.
    #[test]
    fn only_the_next_numbers_of_this_run_are_upcoming() {
        let first = 5 << 40;
        let mut numbers = CommandNumbers::after(first);
        let taken = numbers.take_next();

        assert!(numbers.is_upcoming(taken + 1));
        assert!(!numbers.is_upcoming(taken));
        assert!(!numbers.is_upcoming(4 << 40));
        assert!(!numbers.is_upcoming(6 << 40));

        numbers.skip_forgotten();
        assert!(numbers.take_next() > taken + 1_000_000);
    }
}
