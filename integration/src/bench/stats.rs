//! Summary statistics of a benchmark's measurements.

/// Returns the minimum, the median and the maximum, or NaN if there are no values. The median of an even number of
/// values is the higher of the two in the middle.
pub fn min_median_max(values: impl IntoIterator<Item = f64>) -> [f64; 3] {
    let mut sorted: Vec<f64> = values.into_iter().collect();
    sorted.sort_by(f64::total_cmp);
    [sorted.first(), sorted.get(sorted.len() / 2), sorted.last()].map(|value| value.copied().unwrap_or(f64::NAN))
}

/// Returns the median, or NaN if there are no values. The median of an even number of values is the midpoint of the two
/// in the middle.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
    f64::midpoint(at(values.len().saturating_sub(1) / 2), at(values.len() / 2))
}
