//! Reduces repeated measurements to one figure.

/// Returns the median of `values`, which must not be empty.
#[must_use]
pub fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

/// Returns the smallest and the largest of `values`.
#[must_use]
pub fn range(values: &[f64]) -> (f64, f64) {
    let none = (f64::INFINITY, f64::NEG_INFINITY);
    values.iter().fold(none, |(low, high), &value| (low.min(value), high.max(value)))
}

/// Returns the slope of the least-squares line through `points`, or `None` if they have fewer than
/// two different x values.
#[must_use]
pub fn slope(points: &[(f64, f64)]) -> Option<f64> {
    let mean_x = points.iter().map(|(x, _)| x).sum::<f64>() / points.len() as f64;
    let variance: f64 = points.iter().map(|(x, _)| (x - mean_x).powi(2)).sum();
    let covariance: f64 = points.iter().map(|(x, y)| (x - mean_x) * y).sum();
    (variance > 0.0).then(|| covariance / variance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_the_middle_value_or_the_mean_of_two() {
        assert_eq!(median(&[9.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[9.0, 1.0, 2.0, 4.0]), 3.0);
        assert_eq!(range(&[9.0, 1.0, 2.0]), (1.0, 9.0));
    }

    #[test]
    fn slope_ignores_a_constant_offset() {
        assert_eq!(slope(&[(1.0, 1_003.0), (2.0, 1_006.0), (3.0, 1_009.0)]), Some(3.0));
        assert_eq!(slope(&[(1.0, 5.0), (1.0, 6.0)]), None);
        assert_eq!(slope(&[]), None);
    }
}
