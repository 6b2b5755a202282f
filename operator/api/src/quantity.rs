//! Quantities of bytes in the format of Kubernetes, such as `8Gi`.

pub(crate) mod schema;

use std::fmt;

/// Binary suffixes and their values.
const BINARY: &[(&str, u64)] = &[
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("Ti", 1 << 40),
    ("Pi", 1 << 50),
    ("Ei", 1 << 60),
];

/// Decimal suffixes and their powers of ten.
const DECIMAL: &[(&str, i32)] = &[
    ("n", -9),
    ("u", -6),
    ("m", -3),
    ("", 0),
    ("k", 3),
    ("M", 6),
    ("G", 9),
    ("T", 12),
    ("P", 15),
    ("E", 18),
];

/// Parses a quantity in every format that Kubernetes writes. For example, Kubernetes writes `0.1Gi` as `107374182400m`,
/// and `1e9` stays `1e9`. Rounds up to whole bytes. Sizes in our own resources are always integers with an optional suffix,
/// because the patterns of the CRDs allow nothing else.
pub fn bytes(text: &str) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, suffix) = text.split_at(end.unwrap_or(text.len()));
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{integer}{fraction}").parse().ok()?;
    let (factor, exponent) = unit(suffix)?;
    let exponent = exponent.checked_sub(i32::try_from(fraction.len()).ok()?)?;
    let power = 10_u128.checked_pow(exponent.unsigned_abs())?;
    let product = digits.checked_mul(u128::from(factor))?;
    let bytes = match exponent < 0 {
        true => product.div_ceil(power),
        false => product.checked_mul(power)?,
    };
    u64::try_from(bytes).ok()
}

/// The value of a suffix: a factor and a power of ten. `E` is a suffix, but `E3` is an exponent.
fn unit(suffix: &str) -> Option<(u64, i32)> {
    if let Some((_, factor)) = BINARY.iter().find(|(name, _)| *name == suffix) {
        return Some((*factor, 0));
    }
    if let Some((_, power)) = DECIMAL.iter().find(|(name, _)| *name == suffix) {
        return Some((1, *power));
    }
    let exponent = suffix.strip_prefix(['e', 'E'])?;
    Some((1, exponent.parse().ok()?))
}

/// Rounds up to whole gibibytes, for a size in a spec.
pub fn gibibytes(bytes: u64) -> String {
    format!("{}Gi", bytes.div_ceil(1 << 30))
}

/// Displays bytes in the largest binary unit that fits, rounded down.
pub struct Bytes(pub u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut largest_first = BINARY.iter().rev();
        match largest_first.find(|(_, unit)| self.0 >= *unit) {
            Some((name, unit)) => write!(f, "{}{name}", self.0 / unit),
            None => write!(f, "{}", self.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_parsed() {
        assert_eq!(bytes("8Gi"), Some(8 << 30));
        assert_eq!(bytes("500M"), Some(500_000_000));
        assert_eq!(bytes("1024"), Some(1024));
        assert_eq!(bytes("1.5Gi"), Some(3 << 29));
        assert_eq!(bytes("2E"), Some(2_000_000_000_000_000_000));
        for wrong in [
            "",
            ".",
            "Gi",
            "-1",
            "8gi",
            "1.2.3",
            "1e",
            "12E3Gi",
            "99999999999Pi",
            "1e40",
        ] {
            assert_eq!(bytes(wrong), None, "{wrong}");
        }
    }

    /// Kubernetes writes `100.3Gi` as `107696304947200m`.
    #[test]
    fn quantities_with_a_small_unit_or_an_exponent_are_parsed() {
        assert_eq!(bytes("107696304947200m"), Some(107_696_304_948));
        assert_eq!(bytes("1e9"), Some(1_000_000_000));
        assert_eq!(bytes("12E3"), Some(12_000));
        assert_eq!(bytes("1500e-3"), Some(2));
    }

    #[test]
    fn sizes_are_rounded_up_to_gibibytes() {
        assert_eq!(gibibytes(8 << 30), "8Gi");
        assert_eq!(gibibytes((8 << 30) + 1), "9Gi");
        assert_eq!(bytes(&gibibytes(1)), Some(1 << 30));
    }

    #[test]
    fn bytes_are_displayed_in_the_largest_unit() {
        assert_eq!(Bytes(8 << 30).to_string(), "8Gi");
        assert_eq!(Bytes(1500).to_string(), "1Ki");
        assert_eq!(Bytes(0).to_string(), "0");
    }
}
