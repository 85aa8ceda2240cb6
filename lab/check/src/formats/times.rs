//! Converts the times of an input to integer ticks.
//!
//! Integer times are kept as they are. From the first time with a fraction on, all times are
//! multiplied by a power of ten, including those that were already read. Seconds become
//! nanoseconds. Decimals are converted exactly, because a float cannot hold a Unix time in
//! nanoseconds. Digits below one tick are dropped, which can only make two operations concurrent.

use super::form::{Form, Kind, Malformed};
use crate::history::{NEVER, Time};

/// The number of decimal places that are kept, if the times are small enough.
const PLACES: u32 = 9;

/// The scale of one input's times.
#[derive(Clone, Copy, Default)]
pub(super) struct Times {
    /// The number of decimal places in a tick; `None` until the first fraction.
    places: Option<u32>,
}

impl Times {
    /// Sets the scale if `form` is the first time with a fraction. Returns the factor for the
    /// earlier times.
    pub(super) fn rescale(&mut self, form: &Form<'_>) -> Option<i64> {
        if self.places.is_some() || form.whole().is_some() {
            return None;
        }
        let decimal = Decimal::of(form)?;
        // Later times may be twice as large.
        let fits = |places: &u32| {
            decimal.ticks(*places).is_some_and(|ticks| ticks.checked_mul(2).is_some())
        };
        let places = (0..=PLACES).rev().find(fits)?;
        self.places = Some(places);
        Some(10i64.pow(places))
    }

    /// A time in ticks.
    pub(super) fn ticks(self, form: &Form<'_>, field: &str) -> Result<Time, Malformed> {
        let places = self.places.unwrap_or(0);
        let ticks = match form.whole() {
            Some(whole) => whole.checked_mul(10i64.pow(places)),
            None => {
                let expected =
                    || form.expected(format!("a whole number or a decimal as \"{field}\""));
                Decimal::of(form).ok_or_else(expected)?.ticks(places)
            }
        };
        ticks.ok_or_else(|| {
            form.expected(format!(
                "a smaller \"{field}\": all times must have the same unit and fit into 64 bits"
            ))
        })
    }
}

/// Multiplies a time that was read before the scale was set.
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
    fn of(form: &Form<'_>) -> Option<Decimal> {
        let text = match &form.kind {
            Kind::Other(text) => text.trim_end_matches(['M', 'N']),
            Kind::Text(text) => text.trim(),
            _ => return None,
        };
        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
            None => (text, 0),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let fraction = &fraction[..fraction.len().min(18)];
        let digits = format!("{whole}{fraction}").parse().ok()?;
        Some(Decimal { digits, exponent: i64::from(exponent) - fraction.len() as i64 })
    }

    /// Rounded down to `places` decimal places; `None` on overflow.
    fn ticks(&self, places: u32) -> Option<Time> {
        let shift = self.exponent + i64::from(places);
        let power = 10i128.pow(shift.unsigned_abs().min(38) as u32);
        let ticks = if shift < 0 {
            self.digits.div_euclid(power)
        } else {
            self.digits.checked_mul(power)?
        };
        ticks.try_into().ok()
    }
}
