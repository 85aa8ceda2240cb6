//! Gives each number one spelling, so that numbers are compared as numbers.
//!
//! Drivers and languages print the same number differently: 7 may be `7N`, `7.0`, `7M` or `0.7E1`,
//! and 1.5 may be `1.50` or `3/2`. A read of one spelling must match a write of another. The
//! conversion works on the digits, because a float would round two large numbers to one.

/// A number with more zeros than this before or after its digits is written with an exponent.
const ZEROS_MAX: i64 = 40;

/// The usual spelling of a number: without a suffix, a plus sign or needless zeros, and as a
/// decimal if it has one. `None` if the text is no decimal and no ratio.
pub(super) fn canonical(text: &str) -> Option<String> {
    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(rest) => ("-", rest),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let magnitude = match unsigned.split_once('/') {
        Some((numerator, denominator)) => ratio(numerator.parse().ok()?, denominator.parse().ok()?),
        // EDN marks big integers with `N`, and exact decimals with `M`.
        None => decimal(unsigned.strip_suffix(['N', 'M']).unwrap_or(unsigned)),
    }?;
    Some(if magnitude == "0" { magnitude } else { format!("{sign}{magnitude}") })
}

fn decimal(text: &str) -> Option<String> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if whole.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(spell(&digits, i64::from(exponent) - fraction.len() as i64))
}

fn ratio(numerator: u128, denominator: u128) -> Option<String> {
    if denominator == 0 {
        return None;
    }
    let (mut divisor, mut rest) = (numerator, denominator);
    while rest != 0 {
        (divisor, rest) = (rest, divisor % rest);
    }
    let (numerator, denominator) = (numerator / divisor, denominator / divisor);
    // The ratio has a decimal if its denominator divides a power of ten.
    let places = (0..=u128::MAX.ilog10()).find(|&places| 10u128.pow(places) % denominator == 0);
    if let Some(places) = places
        && let Some(digits) = numerator.checked_mul(10u128.pow(places) / denominator)
    {
        return Some(spell(&digits.to_string(), -i64::from(places)));
    }
    Some(format!("{numerator}/{denominator}"))
}

/// Spells `digits * 10^exponent`.
fn spell(digits: &str, exponent: i64) -> String {
    let digits = digits.trim_start_matches('0');
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return "0".into();
    }
    let exponent = exponent + (digits.len() - significant.len()) as i64;
    let before_point = significant.len() as i64 + exponent;
    if exponent > ZEROS_MAX || before_point < -ZEROS_MAX {
        format!("{significant}e{exponent}")
    } else if exponent >= 0 {
        format!("{significant}{}", "0".repeat(exponent as usize))
    } else if before_point > 0 {
        let (whole, fraction) = significant.split_at(before_point as usize);
        format!("{whole}.{fraction}")
    } else {
        format!("0.{}{significant}", "0".repeat(before_point.unsigned_abs() as usize))
    }
}

#[cfg(test)]
mod tests {
    use super::canonical;

    #[test]
    fn equal_numbers_have_one_spelling() {
        for (expected, spellings) in [
            ("7", &["7N", "7M", "+7.00", "0.7E1", "14/2", "007"][..]),
            ("10000000", &["1.0E7", "1e+7"]),
            ("-1.5", &["-1.50", "-3/2", "-15e-1M"]),
            ("0", &["-0.0", "0e99", "0/5"]),
            ("0.001", &["1.0E-3", "1/1000"]),
            ("1/3", &["2/6"]),
            ("13000000000000000007", &["13000000000000000007N", "1.3000000000000000007e19"]),
            ("1e2000000000", &["10e1999999999"]),
        ] {
            for spelling in spellings {
                assert_eq!(canonical(spelling).as_deref(), Some(expected), "{spelling}");
            }
        }
        for other in ["1/0", "1.2.3", "0x1F", "3x", "1e"] {
            assert_eq!(canonical(other), None, "{other}");
        }
    }
}
