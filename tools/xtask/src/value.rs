//! What a constant's expression comes to, and how people write it: `64 << 20` is 64 MiB.

use std::time::Duration;

use syn::{BinOp, Expr, Lit, UnOp};

/// A number, or a time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Value {
    /// Of bytes, if it is written as so many times 1024.
    Number(i128, bool),
    Time(Duration),
}

/// Evaluates whole numbers, their sums, products and shifts, limits of types, and durations. `look`
/// knows other constants. Nothing comes of everything else.
pub(crate) fn evaluate(expression: &Expr, look: &dyn Fn(&str) -> Option<Expr>) -> Option<Value> {
    match expression {
        Expr::Lit(literal) => match &literal.lit {
            Lit::Int(number) => {
                number.base10_parse().ok().map(|number| Value::Number(number, false))
            }
            _ => None,
        },
        Expr::Paren(inner) => evaluate(&inner.expr, look),
        Expr::Cast(cast) => evaluate(&cast.expr, look),
        Expr::Unary(unary) => match (unary.op, evaluate(&unary.expr, look)?) {
            (UnOp::Neg(_), Value::Number(number, bytes)) => {
                Some(Value::Number(number.checked_neg()?, bytes))
            }
            _ => None,
        },
        Expr::Binary(binary) => {
            match (evaluate(&binary.left, look)?, evaluate(&binary.right, look)?) {
                (Value::Number(left, first), Value::Number(right, second)) => {
                    let number = calculate(left, &binary.op, right)?;
                    let is_ratio = first && second && matches!(binary.op, BinOp::Div(_));
                    let of_bytes = first || second || in_kibibytes(left, &binary.op, right);
                    Some(Value::Number(number, of_bytes && !is_ratio))
                }
                (time @ Value::Time(_), Value::Number(times, _))
                    if matches!(binary.op, BinOp::Mul(_)) =>
                {
                    time.times(times)
                }
                _ => None,
            }
        }
        Expr::Path(path) => {
            let names: Vec<String> =
                path.path.segments.iter().map(|it| it.ident.to_string()).collect();
            match names.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
                [kind, "MAX"] => largest(kind).map(|number| Value::Number(number, false)),
                [.., name] => evaluate(&look(name)?, look),
                [] => None,
            }
        }
        Expr::Call(call) => {
            let Expr::Path(function) = &*call.func else { return None };
            let Value::Number(number, _) = evaluate(call.args.first()?, look)? else { return None };
            let number = u64::try_from(number).ok()?;
            let time = match function.path.segments.last()?.ident.to_string().as_str() {
                "from_hours" => Duration::from_secs(number.checked_mul(3600)?),
                "from_secs" => Duration::from_secs(number),
                "from_millis" => Duration::from_millis(number),
                "from_micros" => Duration::from_micros(number),
                _ => return None,
            };
            Some(Value::Time(time))
        }
        _ => None,
    }
}

fn calculate(left: i128, operation: &BinOp, right: i128) -> Option<i128> {
    match operation {
        BinOp::Add(_) => left.checked_add(right),
        BinOp::Sub(_) => left.checked_sub(right),
        BinOp::Mul(_) => left.checked_mul(right),
        BinOp::Div(_) => left.checked_div(right),
        BinOp::Shl(_) => left.checked_mul(2_i128.checked_pow(u32::try_from(right).ok()?)?),
        _ => None,
    }
}

/// `64 * 1024`, `8 << 20`; but not `1 << 20`, which counts other things as well.
fn in_kibibytes(left: i128, operation: &BinOp, right: i128) -> bool {
    match operation {
        BinOp::Mul(_) => right == 1024,
        BinOp::Shl(_) => left > 1 && right % 10 == 0,
        _ => false,
    }
}

fn largest(kind: &str) -> Option<i128> {
    Some(match kind {
        "u16" => u16::MAX.into(),
        "i32" => i32::MAX.into(),
        "u32" => u32::MAX.into(),
        "i64" => i64::MAX.into(),
        "u64" => u64::MAX.into(),
        _ => return None,
    })
}

impl Value {
    /// A time so many times over.
    pub(crate) fn times(self, times: i128) -> Option<Value> {
        let Value::Time(time) = self else { return None };
        time.checked_mul(u32::try_from(times).ok()?).map(Value::Time)
    }

    /// With its unit: a number's is told by how it is written, by its name, or by the first words
    /// of its explanation.
    pub(crate) fn for_people(self, name: &str, explanation: &str) -> String {
        let (number, in_kibibytes) = match self {
            Value::Time(time) => return span(time),
            Value::Number(number, in_kibibytes) => (number, in_kibibytes),
        };
        let name = name.to_uppercase();
        let first_words = explanation.to_lowercase();
        let milliseconds = u64::try_from(number).ok().filter(|_| name.contains("_MS_"));
        match milliseconds {
            Some(time) => span(Duration::from_millis(time)),
            None if in_kibibytes
                || name.contains("BYTES")
                || first_words.split(' ').take(2).any(|word| word == "bytes") =>
            {
                bytes(number)
            }
            None => count(number),
        }
    }
}

fn bytes(number: i128) -> String {
    if number >= 1 << 50 {
        return format!("{} bytes", count(number));
    }
    for (power, unit) in [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")] {
        let size = 1_i128 << power;
        if number >= size && number % size == 0 {
            return format!("{} {unit}", number / size);
        }
        if number >= size && number * 10 % size == 0 {
            return format!("{}.{} {unit}", number / size, number * 10 / size % 10);
        }
    }
    format!("{} bytes", count(number))
}

fn span(time: Duration) -> String {
    match (time.as_secs(), time.as_micros()) {
        (seconds, _) if seconds > 0 && seconds % 3600 == 0 => format!("{} h", seconds / 3600),
        (seconds, micros) if micros == u128::from(seconds) * 1_000_000 => format!("{seconds} s"),
        (_, micros) if micros % 1000 == 0 => format!("{} ms", micros / 1000),
        (_, micros) => format!("{micros} us"),
    }
}

/// With commas between thousands; a large power of two as one.
fn count(number: i128) -> String {
    if number >= 1 << 40 && number & (number - 1) == 0 {
        return format!("2^{}", number.trailing_zeros());
    }
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) && !text.ends_with('-') {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_for_people() {
        let shown = |name: &str, expression: &str| {
            let expression: Expr = syn::parse_str(expression).unwrap();
            let look = |name: &str| (name == "OTHER").then(|| syn::parse_str("72 << 20").unwrap());
            evaluate(&expression, &look).map(|value| value.for_people(name, ""))
        };
        for (name, expression, expected) in [
            ("A_BYTES_MAX", "64 << 20", "64 MiB"),
            ("A_BYTES_MAX", "1_572_864", "1.5 MiB"),
            ("A_BYTES_MAX", "crate::frame::OTHER - (1 << 20)", "71 MiB"),
            ("A_BYTES_MAX", "i32::MAX as usize", "2,147,483,647 bytes"),
            ("READ_MAX", "64 * 1024", "64 KiB"),
            ("LIST_MAX", "1 << 20", "1,048,576"),
            ("LIST_MAX", "crate::frame::OTHER", "72 MiB"),
            ("BYTES_MAX", "1 << 62", "2^62 bytes"),
            ("PARTS_MAX", "2 * crate::frame::OTHER / (8 << 20) + 1", "19"),
            ("NUMBER_MAX", "1 << 60", "2^60"),
            ("LEFT_MIN", "-1_000", "-1,000"),
            ("ELECTION_MS_MAX", "50_000", "50 s"),
            ("WAIT_MAX", "Duration::from_hours(24 * 2)", "48 h"),
            ("WAIT_MAX", "Duration::from_secs(3600)", "1 h"),
            ("WAIT_MAX", "Duration::from_millis(1500) * 2", "3 s"),
            ("WAIT_MAX", "Duration::from_micros(200)", "200 us"),
        ] {
            assert_eq!(shown(name, expression).as_deref(), Some(expected), "{expression}");
        }
        assert_eq!(shown("A_MAX", "odd()"), None);
        assert_eq!(shown("A_MAX", "1 << 200"), None);
    }
}
