//! Parses `--feature-gates`, and lists the gates of etcd 3.7 and 3.8 with their defaults and
//! stages. The configuration of a member keeps the result, and is asked whether a gate is enabled.
//!
//! This follows etcd's `server/features/etcd_features.go` and `pkg/featuregate/feature_gate.go`.

use std::collections::BTreeMap;
use std::fmt;

use super::number::parse_bool;

/// The maturity of a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Alpha,
    Beta,
}

impl Stage {
    /// Returns etcd's name of the stage.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Alpha => "ALPHA",
            Self::Beta => "BETA",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Gate {
    pub name: &'static str,
    pub stage: Stage,
    /// Whether the gate is enabled by default.
    pub default: bool,
    /// Why the gate has no effect in MetaStore, or `None` if it has the same effect as in etcd.
    pub no_effect: Option<&'static str>,
}

const fn gate(
    name: &'static str,
    stage: Stage,
    default: bool,
    no_effect: Option<&'static str>,
) -> Gate {
    Gate {
        name,
        stage,
        default,
        no_effect,
    }
}

/// The gates that etcd 3.7 does not have.
pub const GATES_OF_3_8: [&str; 1] = ["NonBlockingDefrag"];

/// All gates, ordered by name.
pub const GATES: [Gate; 12] = [
    gate("AllAlpha", Stage::Alpha, false, None),
    gate(
        "AllBeta",
        Stage::Beta,
        false,
        Some("none of the beta gates has an effect"),
    ),
    gate("CompactHashCheck", Stage::Alpha, false, None),
    gate(
        "FastLeaseKeepAlive",
        Stage::Beta,
        true,
        Some("a keepalive is answered after a quorum has confirmed the leader"),
    ),
    gate("InitialCorruptCheck", Stage::Alpha, false, None),
    gate("LeaseCheckpoint", Stage::Alpha, false, None),
    gate(
        "LeaseCheckpointPersist",
        Stage::Alpha,
        false,
        Some("checkpoints are always persisted"),
    ),
    gate(
        "NonBlockingDefrag",
        Stage::Beta,
        true,
        Some("defragmentation does not interrupt requests"),
    ),
    gate(
        "PriorityRequest",
        Stage::Alpha,
        false,
        Some("revoking a lease waits only for the log"),
    ),
    gate("SetMemberLocalAddr", Stage::Alpha, false, None),
    gate(
        "StopGRPCServiceOnDefrag",
        Stage::Alpha,
        false,
        Some("defragmentation does not interrupt requests"),
    ),
    gate(
        "TxnModeWriteWithSharedBuffer",
        Stage::Beta,
        true,
        Some("there is no buffer of bbolt"),
    ),
];

/// The gates that the user has set. All others have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeatureGates {
    set: BTreeMap<&'static str, bool>,
}

/// Errors of the flag's value, with etcd's messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The name of a gate is not followed by `=`.
    #[error("missing bool value for {0}")]
    MissingValue(String),
    /// The value after `=` is not a boolean.
    #[error(
        "invalid value of {gate}={value}, err: strconv.ParseBool: parsing {value:?}: invalid syntax"
    )]
    InvalidValue { gate: String, value: String },
    #[error("unrecognized feature gate: {0}")]
    Unrecognized(String),
}

impl FeatureGates {
    /// Sets the gates in `text`, such as `A=true,B=false`. Gates that the text does not name keep
    /// their values.
    ///
    /// # Errors
    /// The text is invalid. The error has etcd's message, and no gate has changed.
    pub fn set(&mut self, text: &str) -> Result<(), Error> {
        let mut named = BTreeMap::new();
        for setting in text.split(',').filter(|setting| !setting.is_empty()) {
            let Some((name, value)) = setting.split_once('=') else {
                return Err(Error::MissingValue(setting.trim().to_owned()));
            };
            let name = name.trim();
            let value = value.trim();
            let enabled = parse_bool(value).map_err(|_| Error::InvalidValue {
                gate: name.to_owned(),
                value: value.to_owned(),
            })?;
            named.insert(name, enabled);
        }

        let mut set = self.set.clone();
        let mut stages = Vec::new();
        for (name, enabled) in named {
            let gate = find(name).ok_or_else(|| Error::Unrecognized(name.to_owned()))?;
            set.insert(gate.name, enabled);
            match gate.name {
                "AllAlpha" => stages.push((Stage::Alpha, enabled)),
                "AllBeta" => stages.push((Stage::Beta, enabled)),
                _ => {}
            }
        }

        // `AllAlpha` and `AllBeta` apply only to the gates that are not set explicitly.
        for (stage, enabled) in stages {
            for gate in GATES.iter().filter(|gate| gate.stage == stage) {
                set.entry(gate.name).or_insert(enabled);
            }
        }

        self.set = set;
        Ok(())
    }

    /// Sets one of [`GATES`], unless it is set already.
    pub fn set_default(&mut self, name: &'static str, enabled: bool) {
        self.set.entry(name).or_insert(enabled);
    }

    /// Returns whether the gate is enabled.
    ///
    /// # Panics
    /// `name` is not one of [`GATES`].
    pub fn enabled(&self, name: &str) -> bool {
        let gate = find(name).expect("the name is in the table");
        self.set.get(name).copied().unwrap_or(gate.default)
    }

    /// Returns the name of each gate that was changed from its default but has no effect, with the
    /// reason.
    pub fn without_effect(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        GATES.iter().filter_map(|gate| {
            let reason = gate.no_effect?;
            let enabled = *self.set.get(gate.name)?;
            if enabled == gate.default {
                return None;
            }
            Some((gate.name, reason))
        })
    }
}

impl fmt::Display for FeatureGates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (name, enabled)) in self.set.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{name}={enabled}")?;
        }
        Ok(())
    }
}

fn find(name: &str) -> Option<&'static Gate> {
    GATES.iter().find(|gate| gate.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> Result<FeatureGates, String> {
        let mut gates = FeatureGates::default();
        gates.set(text).map_err(|error| error.to_string())?;
        Ok(gates)
    }

    #[test]
    fn a_gate_has_its_default_until_it_is_set() {
        let gates = set("LeaseCheckpoint=true, CompactHashCheck = 1 ,,FastLeaseKeepAlive=F")
            .expect("gates");
        assert!(gates.enabled("LeaseCheckpoint") && gates.enabled("CompactHashCheck"));
        assert!(!gates.enabled("FastLeaseKeepAlive") && !gates.enabled("InitialCorruptCheck"));
        assert!(gates.enabled("TxnModeWriteWithSharedBuffer"));
        assert_eq!(
            gates.to_string(),
            "CompactHashCheck=true,FastLeaseKeepAlive=false,LeaseCheckpoint=true"
        );
    }

    #[test]
    fn the_gate_of_etcd_3_8_is_accepted() {
        let without_effect = |text| set(text).expect("gates").without_effect().count();
        assert_eq!(without_effect("NonBlockingDefrag=true"), 0);
        assert_eq!(without_effect("NonBlockingDefrag=false"), 1);
    }

    #[test]
    fn a_stage_sets_the_gates_that_are_not_named() {
        let gates = set("AllAlpha=true,LeaseCheckpoint=false,AllBeta=false").expect("gates");
        assert!(gates.enabled("InitialCorruptCheck") && !gates.enabled("LeaseCheckpoint"));
        assert!(!gates.enabled("FastLeaseKeepAlive"));
    }

    #[test]
    fn invalid_gates_are_rejected_with_the_errors_of_etcd() {
        for (text, error) in [
            ("Foo=true", "unrecognized feature gate: Foo"),
            ("Foo", "missing bool value for Foo"),
            (
                "LeaseCheckpoint=maybe",
                "invalid value of LeaseCheckpoint=maybe, err: strconv.ParseBool: parsing \"maybe\": invalid syntax",
            ),
        ] {
            assert_eq!(set(text), Err(error.to_owned()));
        }
    }

    #[test]
    fn changed_feature_gates_without_effect_are_reported() {
        let gates =
            set("StopGRPCServiceOnDefrag=true,FastLeaseKeepAlive=true,LeaseCheckpoint=true")
                .expect("gates");
        assert_eq!(
            gates
                .without_effect()
                .map(|(name, _)| name)
                .collect::<Vec<_>>(),
            ["StopGRPCServiceOnDefrag"]
        );
    }
}
