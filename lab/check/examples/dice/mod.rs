//! The same random numbers every time, for the histories that the examples and the tests generate.

/// The 64-bit xorshift generator (Marsaglia, "Xorshift RNGs", 2003). The field is its state, and
/// starts as the seed. The seed must not be 0, or every number is 0.
pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    /// Returns a number in `0..limit`. The limit must not be 0.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        // The shifts 13, 7 and 17 are from the paper. They visit every state except 0.
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        // Only the upper 53 bits are used. Another choice would change every generated history.
        (self.0 >> 11) % limit
    }
}
