//! Evaluates the compares of a transaction (etcd: `applyCompares` in
//! `server/etcdserver/txn/txn.go`). Transactions from the log and read-only transactions share this
//! code; each reads its keys through its own [`CompareSource`].

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::ControlFlow;

use metastore_mvcc as mvcc;
use metastore_mvcc::{KeyMeta, Txn};
use metastore_proto::etcdserverpb::Compare;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

/// The properties of a key that compares can check. The default value stands for a key that does
/// not exist.
#[derive(Debug, Default)]
pub(crate) struct ComparedKey<'a> {
    pub(crate) version: i64,
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
    pub(crate) lease: i64,
    /// The value. It is read only for compares of values, and is empty otherwise.
    pub(crate) value: Cow<'a, [u8]>,
}

impl ComparedKey<'_> {
    /// Returns the properties in a key's metadata, without the value.
    fn of(meta: &KeyMeta) -> Self {
        Self {
            version: meta.version,
            create_revision: meta.create_revision,
            mod_revision: meta.mod_revision.main,
            lease: meta.lease,
            value: Cow::Borrowed(&[]),
        }
    }
}

/// Reads the keys that a compare names.
pub(crate) trait CompareSource {
    /// Calls `visit` with each existing key in the range of `compare`, until it breaks. The values
    /// are filled in only if `with_value` is true.
    fn for_each_key(
        &self,
        compare: &Compare,
        with_value: bool,
        visit: &mut dyn FnMut(&ComparedKey<'_>) -> ControlFlow<()>,
    ) -> Result<(), mvcc::Error>;
}

impl CompareSource for Txn<'_> {
    fn for_each_key(
        &self,
        compare: &Compare,
        with_value: bool,
        visit: &mut dyn FnMut(&ComparedKey<'_>) -> ControlFlow<()>,
    ) -> Result<(), mvcc::Error> {
        // etcd reads the keys of a compare with a range request, which its metrics count.
        self.count_range();
        // Without its value, a single key needs only one lookup in the index.
        if compare.range_end.is_empty() && !with_value {
            if let Some(meta) = self.meta(&compare.key) {
                let _ = visit(&ComparedKey::of(&meta));
            }
            return Ok(());
        }

        let mut result = Ok(());
        self.visit(&compare.key, &compare.range_end, &mut |key| {
            let mut compared = ComparedKey::of(&key.meta);
            if with_value {
                match key.value() {
                    Ok(value) => compared.value = Cow::Owned(value),
                    Err(error) => {
                        result = Err(error);
                        return ControlFlow::Break(());
                    }
                }
            }
            visit(&compared)
        })?;
        result
    }
}

/// Returns whether all compares succeed. For a range, each of its keys must fulfil the compare.
pub(crate) fn all_hold(
    keys: &impl CompareSource,
    compares: &[Compare],
) -> Result<bool, mvcc::Error> {
    for compare in compares {
        if !holds(keys, compare)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn holds(keys: &impl CompareSource, compare: &Compare) -> Result<bool, mvcc::Error> {
    let compares_value = compare.target == CompareTarget::Value as i32;
    let mut is_missing = true;
    let mut is_satisfied = true;
    keys.for_each_key(compare, compares_value, &mut |key| {
        is_missing = false;
        is_satisfied = satisfies(compare, key);
        if is_satisfied {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;

    if is_missing {
        // A compare of values always fails for a missing key, even with an empty value. The other
        // properties of a missing key are zero.
        return Ok(!compares_value && satisfies(compare, &ComparedKey::default()));
    }
    Ok(is_satisfied)
}

/// Returns whether one key fulfils a compare. If the compare's operand is of another kind than its
/// target, the operand counts as zero, or as empty. As in etcd, an unknown target counts as equal,
/// and an unknown operator always succeeds.
fn satisfies(compare: &Compare, key: &ComparedKey<'_>) -> bool {
    let union = compare.target_union.as_ref();
    let ordering = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => key.version.cmp(&match union {
            Some(TargetUnion::Version(version)) => *version,
            _ => 0,
        }),
        Ok(CompareTarget::Create) => key.create_revision.cmp(&match union {
            Some(TargetUnion::CreateRevision(revision)) => *revision,
            _ => 0,
        }),
        Ok(CompareTarget::Mod) => key.mod_revision.cmp(&match union {
            Some(TargetUnion::ModRevision(revision)) => *revision,
            _ => 0,
        }),
        Ok(CompareTarget::Lease) => key.lease.cmp(&match union {
            Some(TargetUnion::Lease(lease)) => *lease,
            _ => 0,
        }),
        Ok(CompareTarget::Value) => (*key.value).cmp(match union {
            Some(TargetUnion::Value(value)) => value,
            _ => &[],
        }),
        Err(_) => Ordering::Equal,
    };

    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Err(_) => true,
    }
}
