//! Targets and work: 256-bit numbers, and the compact form in which a header carries a target
//! (`bits`).
//!
//! A block's hash, read as a number, must not exceed its target; so the smaller the target, the
//! more hashing it takes on average: 2^256 / (target + 1) hashes, which is the block's *work*. The
//! compact form is Bitcoin's: one byte of exponent to the base 256, three of mantissa, whose
//! highest bit is a sign that no target may have.

use std::fmt;

/// An unsigned number of 256 bits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct U256(ethnum::U256);

impl U256 {
    /// Zero.
    pub const ZERO: U256 = U256(ethnum::U256::ZERO);
    /// One.
    pub const ONE: U256 = U256(ethnum::U256::ONE);
    /// The largest.
    pub const MAX: U256 = U256(ethnum::U256::MAX);

    /// From 32 bytes, the lowest first: how a hash is read as a number.
    #[must_use]
    pub fn from_le_bytes(bytes: [u8; 32]) -> U256 {
        U256(ethnum::U256::from_le_bytes(bytes))
    }

    /// As 32 bytes, the lowest first.
    #[must_use]
    pub fn to_le_bytes(self) -> [u8; 32] {
        self.0.to_le_bytes()
    }

    /// A small number.
    #[must_use]
    pub fn of(number: u64) -> U256 {
        U256(number.into())
    }

    /// The lowest 64 bits.
    #[must_use]
    pub fn low(self) -> u64 {
        self.0.as_u64()
    }

    /// How many bits the number needs.
    #[must_use]
    pub fn bits(self) -> u32 {
        256 - self.0.leading_zeros()
    }

    /// Shifts left; bits beyond 256 are lost.
    #[must_use]
    #[allow(clippy::should_implement_trait, reason = "an operator would promise more")]
    pub fn shl(self, by: u32) -> U256 {
        U256(self.0.checked_shl(by).unwrap_or_default())
    }

    /// Shifts right.
    #[must_use]
    #[allow(clippy::should_implement_trait, reason = "an operator would promise more")]
    pub fn shr(self, by: u32) -> U256 {
        U256(self.0.checked_shr(by).unwrap_or_default())
    }

    /// The sum; saturates.
    #[must_use]
    pub fn plus(self, other: U256) -> U256 {
        U256(self.0.saturating_add(other.0))
    }

    /// The difference; saturates at zero.
    #[must_use]
    pub fn minus(self, other: U256) -> U256 {
        U256(self.0.saturating_sub(other.0))
    }

    /// `self * multiplier / divisor`, with the product at its full width; saturates.
    #[must_use]
    pub fn times_over(self, multiplier: u64, divisor: u64) -> U256 {
        let multiplier = ethnum::U256::from(multiplier);
        let divisor = ethnum::U256::from(divisor);
        // Divide first, so that only a result that is itself too large overflows.
        let Some(whole) = (self.0 / divisor).checked_mul(multiplier) else { return U256::MAX };
        // The remainder is below 2^64, and so its product fits.
        let remainder = self.0 % divisor;
        U256(whole.saturating_add(remainder * multiplier / divisor))
    }

    /// The lowest 256 bits of the product.
    #[must_use]
    pub fn wrapping_times(self, multiplier: u64) -> U256 {
        U256(self.0.wrapping_mul(multiplier.into()))
    }

    /// The quotient.
    #[must_use]
    pub fn over(self, divisor: U256) -> U256 {
        U256(self.0 / divisor.0)
    }

    /// An approximation, for operators and random draws.
    #[must_use]
    pub fn to_f64(self) -> f64 {
        self.0.as_f64()
    }
}

impl fmt::Debug for U256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match u64::try_from(self.0) {
            Ok(low) => write!(f, "{low}"),
            Err(_) => write!(f, "{:064x}", self.0),
        }
    }
}

/// Why bits are not a valid target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadBits {
    /// The target is zero, and no hash is below it.
    #[error("the target is zero")]
    Zero,
    /// The sign bit is set.
    #[error("the target is negative")]
    Negative,
    /// It needs more than 256 bits.
    #[error("the target overflows 256 bits")]
    Overflow,
}

/// The target of a header's bits (`SetCompact` of Bitcoin's arithmetic).
///
/// # Errors
/// `BadBits` if the target is zero, negative or too large.
pub fn target_of(bits: u32) -> Result<U256, BadBits> {
    // The target has `size` bytes, of which `word` holds the highest three.
    let size = bits >> 24;
    let word = bits & 0x007f_ffff;
    let target = match size {
        0..=3 => U256::of(u64::from(word >> (8 * (3 - size)))),
        _ => U256::of(u64::from(word)).shl((8 * (size - 3)).min(256)),
    };
    if word != 0 && bits & 0x0080_0000 != 0 {
        return Err(BadBits::Negative);
    }
    // Leading zero bytes of the word may lie beyond the 32 bytes of a target.
    let size_max = match word {
        0..=0xff => 34,
        0x100..=0xffff => 33,
        _ => 32,
    };
    if word != 0 && size > size_max {
        return Err(BadBits::Overflow);
    }
    if target == U256::ZERO { Err(BadBits::Zero) } else { Ok(target) }
}

/// The bits of a target, rounded down to their precision (`GetCompact`).
#[must_use]
pub fn bits_of(target: U256) -> u32 {
    let mut size = target.bits().div_ceil(8);
    let mut word = if size <= 3 {
        (target.low() << (8 * (3 - size))) as u32
    } else {
        target.shr(8 * (size - 3)).low() as u32
    };
    // The highest bit would be read as a sign, so give up one byte of precision.
    if word & 0x0080_0000 != 0 {
        word >>= 8;
        size += 1;
    }
    word | size << 24
}

/// The average number of hashes for a block with this target: 2^256 / (target + 1).
#[must_use]
pub fn work_of(target: U256) -> U256 {
    if target == U256::MAX {
        return U256::ONE;
    }
    // As in Bitcoin: 2^256 itself does not fit, so (2^256 - target - 1) / (target + 1) + 1.
    U256::MAX.minus(target).over(target.plus(U256::ONE)).plus(U256::ONE)
}

/// The target with an average of `hashes` hashes.
#[must_use]
pub fn target_for(hashes: u64) -> U256 {
    U256::MAX.times_over(1, hashes.max(1))
}

/// The next target after a period that took from `first` to `last` by its own timestamps instead of
/// `timespan` seconds (`CalculateNextWorkRequired`): proportional, by a factor of four at most, and
/// never easier than `limit`.
#[must_use]
pub fn retarget(target: U256, first: u32, last: u32, timespan: u64, limit: U256) -> U256 {
    target.times_over(clamped(first, last, timespan), timespan).min(limit)
}

/// The seconds from `first` to `last`, limited to between a quarter of `timespan` and four times
/// `timespan`.
pub(super) fn clamped(first: u32, last: u32, timespan: u64) -> u64 {
    // Timestamps may run backwards: that counts as the shortest duration.
    u64::from(last.saturating_sub(first)).clamp(timespan / 4, timespan * 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bitcoin's own examples of the compact form, valid and invalid ones (`arith_uint256` tests'
    /// cases).
    #[test]
    fn bits_stand_for_targets() {
        assert_eq!(target_of(0x1d00_ffff).map(|it| it.bits()), Ok(224));
        assert_eq!(bits_of(target_of(0x1b04_04cb).expect("a target")), 0x1b04_04cb);
        for (bits, wrong) in [
            (0, BadBits::Zero),
            (0x0112_3456 & 0xff00_ffff, BadBits::Zero),
            (0x0300_0000, BadBits::Zero),
            (0x0492_3456, BadBits::Negative),
            (0x01fe_dcba, BadBits::Negative),
            (0xff12_3456, BadBits::Overflow),
            (0x2201_0000, BadBits::Overflow),
        ] {
            assert_eq!(target_of(bits), Err(wrong), "{bits:08x}");
        }
        for target in
            [U256::ONE, U256::of(0x7f), U256::of(0x80), U256::of(0x8000), U256::MAX.shr(1)]
        {
            let rounded = target_of(bits_of(target)).expect("a target's bits are a target");
            assert!(rounded <= target && rounded.bits() == target.bits());
        }
    }

    /// Work is the average number of hashes: powers of two come out exactly, and the genesis block
    /// of Bitcoin has 2^32 + 2^16 + 1.
    #[test]
    fn work_counts_hashes() {
        for shift in 1..200 {
            assert_eq!(work_of(U256::MAX.shr(shift)), U256::ONE.shl(shift));
        }
        assert_eq!(work_of(target_of(0x1d00_ffff).expect("a target")), U256::of(0x1_0001_0001));
        assert_eq!(work_of(U256::MAX), U256::ONE);
    }

    /// Long division agrees with other ways to compute the result.
    #[test]
    fn division_is_right() {
        let mut rng = synod_core::Rng::new(7);
        for _ in 0..500 {
            let (a, b) =
                (u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64()), rng.next_u64() | 1);
            let wide = U256(a.into());
            let expected = a / u128::from(b);
            assert_eq!(wide.over(U256::of(b)), U256(expected.into()));
            assert_eq!(wide.times_over(1, b), wide.over(U256::of(b)));
            let mut draw = || u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64());
            let big = U256(ethnum::U256::from_words(draw(), draw()));
            assert_eq!(big.over(big), U256::ONE);
            assert_eq!(big.times_over(b, b), big, "the product is kept at full width");
        }
        assert_eq!(U256::MAX.over(U256::MAX.shr(1)), U256::of(2));
    }

    /// A period that ran backwards, and one of a century, count as a quarter and as fourfold; the
    /// limit holds.
    #[test]
    fn retargets_are_clamped() {
        let limit = U256::MAX.shr(4);
        let target = limit.shr(10);
        assert_eq!(retarget(target, 500, 100, 400, limit), target.times_over(1, 4));
        assert_eq!(retarget(target, 0, u32::MAX, 400, limit), target.shl(2));
        assert_eq!(retarget(limit, 0, u32::MAX, 400, limit), limit);
        assert_eq!(retarget(target, 0, 400, 400, limit), target);
    }
}
