//! Formats figures with about three significant digits and their unit.

/// The cell of a figure that was not measured.
pub(crate) const ABSENT: &str = "–";

pub(super) fn times(factor: f64) -> String {
    format!("**{}×**", ratio(factor))
}

pub(super) fn ratio(factor: f64) -> String {
    let digits = if factor < 9.95 { 1 } else { 0 };
    format!("{factor:.digits$}")
}

pub(super) fn thousands(rate: f64) -> String {
    format!("{} k", three_digits(rate / 1e3))
}

pub(super) fn duration(us: f64) -> String {
    if us < 999.5 {
        format!("{us:.0} µs")
    } else if us < 9_995.0 {
        format!("{:.2} ms", us / 1e3)
    } else {
        format!("{:.1} ms", us / 1e3)
    }
}

pub(super) fn milliseconds(ms: f64) -> String {
    if ms < 999.5 {
        format!("{} ms", three_digits(ms))
    } else {
        format!("{} s", three_digits(ms / 1e3))
    }
}

pub(crate) fn bytes(count: f64) -> String {
    let units = [(1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.into_iter().find(|(size, _)| count.abs() >= size * 0.9995) {
        Some((size, unit)) => format!("{} {unit}", three_digits(count / size)),
        None => format!("{count:.0} B"),
    }
}

/// Returns `number` with commas between groups of three digits.
pub(crate) fn count(number: impl Into<u64>) -> String {
    let number = number.into();
    match number {
        0..1_000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1_000), number % 1_000),
    }
}

fn three_digits(value: f64) -> String {
    let decimals = usize::from(value.abs() < 99.95) + usize::from(value.abs() < 9.995);
    format!("{value:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_is_chosen_after_rounding() {
        assert_eq!([999.4, 999.6, 2.156e9].map(bytes), ["999 B", "1.00 kB", "2.16 GB"]);
        assert_eq!([9.996, 999.6, 10_140.0].map(milliseconds), ["10.0 ms", "1.00 s", "10.1 s"]);
        assert_eq!([999_u32, 4_000, 10_000_001].map(count), ["999", "4,000", "10,000,001"]);
    }
}
