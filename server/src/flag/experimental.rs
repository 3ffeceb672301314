//! Supports the three `--experimental-` flags of etcd 3.6 that Talos, kubeadm and kubespray set.
//! The loader of the configuration calls this after it has read the command line and the
//! environment.
//!
//! etcd 3.7 rejects these flags, but users of Talos cannot remove them. So each flag stands for the
//! setting that has replaced it.

use super::table;
use super::value::Value;
use super::values::Values;

/// The flags that became feature gates, each with the name of its gate.
const GATES: [(&str, &str); 2] = [
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    (
        "experimental-compact-hash-check-enabled",
        "CompactHashCheck",
    ),
];

/// Copies the value of each experimental flag to the setting that has replaced it, unless that
/// setting is given as well.
pub fn apply(values: &mut Values) {
    let position = |name| table::position(name).expect("the name is in the table");
    for (flag, gate) in GATES {
        if values.is_set(flag) {
            let mut gates = values.gates("feature-gates").clone();
            gates.set_default(gate, values.bool(flag));
            values.put(position("feature-gates"), Value::Gates(gates));
        }
    }

    let former = "experimental-watch-progress-notify-interval";
    let current = "watch-progress-notify-interval";
    if values.is_set(former) && !values.is_set(current) {
        values.put(position(current), values.get(former).clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::command_line;

    #[test]
    fn the_flags_apply_unless_their_successors_are_set() {
        let former = [
            "--experimental-initial-corrupt-check",
            "--experimental-compact-hash-check-enabled=true",
            "--experimental-watch-progress-notify-interval=5s",
        ];
        let settings = |current: &[&str]| {
            let mut values = command_line::values(&[current, &former].concat());
            apply(&mut values);
            let interval = values.duration("watch-progress-notify-interval");
            format!("{} {interval}", values.gates("feature-gates"))
        };
        assert_eq!(
            settings(&[]),
            "CompactHashCheck=true,InitialCorruptCheck=true 5s"
        );
        let current = [
            "--feature-gates=InitialCorruptCheck=false",
            "--watch-progress-notify-interval=7s",
        ];
        assert_eq!(
            settings(&current),
            "CompactHashCheck=true,InitialCorruptCheck=false 7s"
        );
    }
}
