//! Formats tables, sizes and durations for `kubectl metastore status`, in the style of kubectl.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

pub(super) fn or_dash(value: Option<String>) -> String {
    value.unwrap_or_else(|| "-".into())
}

pub(super) fn size(bytes: i64) -> String {
    let kibibytes = bytes as f64 / 1024.0;
    if kibibytes < 1024.0 {
        format!("{kibibytes:.0} KiB")
    } else if kibibytes < 1024.0 * 1024.0 {
        format!("{:.1} MiB", kibibytes / 1024.0)
    } else {
        format!("{:.1} GiB", kibibytes / 1024.0 / 1024.0)
    }
}

/// Returns the time since an event in kubectl's format.
pub(super) fn age(time: Option<&Time>, now: Timestamp) -> String {
    let Some(time) = time else {
        return or_dash(None);
    };
    let seconds = (now.as_second() - time.0.as_second()).max(0);
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Returns the rows as lines of text with aligned columns.
pub(super) fn table(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let rows: Vec<_> = rows.into_iter().collect();
    let width = |column: usize| {
        let fields = rows.iter().filter_map(|row| row.get(column));
        fields.map(|field| field.chars().count()).max().unwrap_or(0)
    };

    let mut text = String::new();
    for row in &rows {
        let fields = row.iter().enumerate();
        let line: String = fields
            .map(|(column, field)| format!("{field:<width$}   ", width = width(column)))
            .collect();
        text += line.trim_end();
        text.push('\n');
    }
    text
}

/// Returns the first row of a table, with the names of its columns.
pub(super) fn head(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}
