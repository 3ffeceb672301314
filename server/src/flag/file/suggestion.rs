//! Recognises common mistakes in a configuration file, so that the parent module can warn about
//! them and suggest a correction. The errors themselves are those of Go's JSON decoder, which do
//! not say what to write instead.

use super::super::Flag;
use super::super::number;
use super::super::value::Kind;
use super::super::yaml_value::YamlValue;
use super::yaml_path;
use crate::duration::GoDuration;

/// Returns whether a file has lines such as `ETCD_NAME="a"`, like Debian's `/etc/default/etcd`,
/// instead of YAML.
pub(super) fn is_environment_file(text: &[u8]) -> bool {
    let lines = text
        .split(|byte| *byte == b'\n')
        .map(<[u8]>::trim_ascii_start);
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with(b"#"));
    let first = lines.next().unwrap_or_default();
    first.starts_with(b"ETCD_") && first.contains(&b'=')
}

/// Returns the number of the first line that has a no-break space outside a comment. Text that was
/// copied from a web page has such spaces, and YAML does not count them as white space.
pub(super) fn line_with_no_break_space(text: &[u8]) -> Option<usize> {
    let has_one = |line: &str| {
        line.chars()
            .take_while(|c| *c != '#')
            .any(|c| c == '\u{a0}')
    };
    let index = String::from_utf8_lossy(text).lines().position(has_one)?;
    Some(index + 1)
}

/// Returns the line that the user should write for a value of the wrong type, or none if it is not
/// clear what the value means. `path` is the flag's key with its sections.
pub(super) fn line(flag: &Flag, path: &str, node: &YamlValue) -> Option<String> {
    let key = path.rsplit('.').next().unwrap_or(path);

    let value = match (flag.kind, node) {
        (Kind::Duration, YamlValue::Text(text)) => {
            let GoDuration(nanoseconds) = GoDuration::parse(text).ok()?;
            return Some(format!("{key}: {nanoseconds}  # nanoseconds"));
        }
        (Kind::Signed(_) | Kind::Unsigned(_) | Kind::Unsigned32, YamlValue::Text(text)) => {
            number::parse_signed(text.trim()).ok()?.to_string()
        }
        (Kind::Bool, YamlValue::Text(text)) => number::parse_bool(text).ok()?.to_string(),
        (Kind::List | Kind::Set, YamlValue::Text(text)) => {
            format!("{:?}", text.split(',').map(str::trim).collect::<Vec<_>>())
        }
        // The arms below suggest a string, so they apply only to flags that take one.
        _ if yaml_path::go_type(flag) != "string" && !matches!(flag.kind, Kind::SomeOf(_)) => {
            return None;
        }
        (_, YamlValue::Integer(number)) => format!("\"{number}\""),
        (_, YamlValue::Bool(value)) => format!("\"{value}\""),
        (_, YamlValue::Sequence(nodes)) => {
            let texts = nodes.iter().map(|node| match node {
                YamlValue::Text(text) => Some(text.as_str()),
                _ => None,
            });
            format!("{:?}", texts.collect::<Option<Vec<_>>>()?.join(","))
        }
        _ => return None,
    };
    Some(format!("{key}: {value}"))
}
