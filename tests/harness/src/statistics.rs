//! Summaries of repeated measurements.

/// The median of some figures; 0 of none.
pub fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    match figures.len() {
        0 => 0.0,
        n if n % 2 == 1 => figures[n / 2],
        n => f64::midpoint(figures[n / 2 - 1], figures[n / 2]),
    }
}

/// Formats the median of some figures and their range, with about three digits.
pub fn median_and_range(figures: &[f64]) -> String {
    let text = |value: f64| match value {
        _ if value.fract() == 0.0 => format!("{value:.0}"),
        ..10.0 => format!("{value:.2}"),
        10.0..100.0 => format!("{value:.1}"),
        _ => format!("{value:.0}"),
    };
    let bounds = [f64::min, f64::max].map(|select| figures.iter().copied().reduce(select));
    match bounds {
        [Some(min), Some(max)] if min < max => {
            let median = text(median(figures.to_vec()));
            format!("{median} ({}–{})", text(min), text(max))
        }
        [Some(value), _] => text(value),
        [None, _] => "–".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_shown_only_if_figures_differ() {
        assert_eq!(median_and_range(&[12.34, 1.234, 123.4]), "12.3 (1.23–123)");
        assert_eq!(median_and_range(&[30.0, 30.0]), "30");
        assert_eq!(median_and_range(&[]), "–");
    }

    #[test]
    fn the_median_of_an_even_number_is_the_middle() {
        assert_eq!(median(vec![3.0, 1.0, 2.0, 10.0]), 2.5);
        assert_eq!(median(vec![5.0]), 5.0);
    }
}
