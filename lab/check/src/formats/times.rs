//! Converts the times of an input to ticks.
//!
//! Integer times are kept as they are. From the first time with a fraction on, all times are
//! multiplied by a power of ten, including those that were already read. For example, the times 1
//! and 1.5 become 1,000,000,000 and 1,500,000,000, so seconds become nanoseconds.
//!
//! Decimals are converted exactly, because a float cannot hold a Unix time in nanoseconds. Digits
//! below one tick are dropped. That can make two times equal, but never reverses their order.
//! Operations with equal times count as concurrent, so this never causes a false violation.

use super::form::{Form, Kind, Malformed};
use crate::history::{NEVER, Time};

/// The number of decimal places that are kept, if the times are small enough: nanoseconds, if the
/// input has seconds.
const PLACES: u32 = 9;

/// How many digits of a fraction are parsed. The whole part and the fraction share one `i128` of 38
/// digits, and the whole part of a 64-bit time needs up to 19 of them.
const FRACTION_DIGITS: usize = 18;

/// The exponent of the largest power of ten in an `i128`.
const LARGEST_EXPONENT: u64 = 38;

/// The size of a tick in one input.
#[derive(Clone, Copy, Default)]
pub(super) struct TimeScale {
    /// How many decimal places of the input's times the ticks keep; `None` until the first
    /// fraction.
    places: Option<u32>,
}

impl TimeScale {
    /// Sets the scale if `time` is the first one with a fraction. It then returns the factor with
    /// which the caller must [`scale`] all earlier times.
    pub(super) fn adapt_to(&mut self, time: &Form<'_>) -> Option<i64> {
        if self.places.is_some() || time.whole_number().is_some() {
            return None;
        }
        // A time that is no number sets no scale. `ticks` reports it as an error.
        let decimal = Decimal::parse(time)?;
        // Keep as many places as fit into 64 bits. The scale is set only once, so leave room for
        // later times that are twice as large. If not even the whole part fits, no scale is set.
        let fits =
            |places| decimal.ticks(places).is_some_and(|ticks| ticks.checked_mul(2).is_some());
        let places = (0..=PLACES).rev().find(|&places| fits(places))?;
        self.places = Some(places);
        Some(10i64.pow(places))
    }

    /// Converts a time to ticks. `field` is the name of its field, for errors.
    pub(super) fn ticks(self, time: &Form<'_>, field: &str) -> Result<Time, Malformed> {
        let places = self.places.unwrap_or(0);
        let ticks = if let Some(whole) = time.whole_number() {
            whole.checked_mul(10i64.pow(places))
        } else if let Some(decimal) = Decimal::parse(time) {
            decimal.ticks(places)
        } else {
            return Err(time.expected(format!("a whole number or a decimal as \"{field}\"")));
        };
        ticks.ok_or_else(|| {
            time.expected(format!(
                "a smaller \"{field}\": all times must have the same unit and fit into 64 bits"
            ))
        })
    }
}

/// Multiplies a time that was read before the scale was set. [`NEVER`], the largest time, marks an
/// unknown outcome, so it stays. A time that overflows stops just below it, so that a completed
/// operation does not look like one without a reply.
pub(super) fn scale(time: &mut Time, factor: i64) {
    if *time != NEVER {
        *time = time.saturating_mul(factor).min(NEVER - 1);
    }
}

/// The number `digits * 10^exponent`.
struct Decimal {
    digits: i128,
    exponent: i64,
}

impl Decimal {
    /// Parses `1.5`, `2e-05` or EDN's `1.5M`, with or without quotes.
    fn parse(form: &Form<'_>) -> Option<Decimal> {
        let text = match &form.kind {
            // `Other` has the text of a number that is no `i64`. EDN marks exact decimals with `M`,
            // and big integers with `N`.
            Kind::Other(text) => text.trim_end_matches(['M', 'N']),
            Kind::Text(text) => text.trim(),
            _ => return None,
        };
        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
            None => (text, 0),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        // The fraction is checked before it is cut, so that other text at its end is not dropped
        // unnoticed, and the cut cannot split a character.
        if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS)];
        // Without its point, 1.25 is 125 * 10^-2.
        let digits = format!("{whole}{fraction}").parse().ok()?;
        Some(Decimal { digits, exponent: i64::from(exponent) - fraction.len() as i64 })
    }

    /// The number times `10^places`, rounded down. `None` if that does not fit into a [`Time`].
    fn ticks(&self, places: u32) -> Option<Time> {
        let shift = self.exponent + i64::from(places);
        // A larger power would overflow, and would give the same result: a product with 10^38 is
        // already too large for a time, and a division by it drops 38 digits.
        let power = 10i128.pow(shift.unsigned_abs().min(LARGEST_EXPONENT) as u32);
        let ticks = if shift < 0 {
            self.digits.div_euclid(power)
        } else {
            self.digits.checked_mul(power)?
        };
        ticks.try_into().ok()
    }
}
