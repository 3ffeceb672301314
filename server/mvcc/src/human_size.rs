//! Formats sizes for people, in the log and in the output of commands.

/// Formats a number of bytes as Go's `humanize.Bytes` does, for example as `1.2 MB` or `34 kB`.
pub fn human_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }

    let mut unit = 0;
    let mut scale = 1_u64;
    while bytes / scale >= 1000 {
        scale *= 1000;
        unit += 1;
    }

    // The size is rounded to a tenth of the unit, but that tenth is shown only below 10.
    let tenths = (bytes as f64 / scale as f64 * 10.0 + 0.5).floor() / 10.0;
    let digits = usize::from(tenths < 10.0);
    format!("{tenths:.digits$} {}", UNITS[unit])
}
