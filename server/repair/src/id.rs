//! The ids of repaired members. Such an id is random, and ends with a checksum. By that checksum
//! any leader can tell a member whose repair was interrupted, and which needs another offer, from a
//! member that an administrator has added and is about to start.

use metastore_member_id::MemberId;

const CHECKSUM_BITS: u32 = 24;

pub(crate) fn generate() -> MemberId {
    MemberId::new(with_checksum(rand::random()))
}

pub(crate) fn is_of_repair(id: MemberId) -> bool {
    id.get() == with_checksum(id.get())
}

/// Replaces the low bits of an id by the checksum of the others.
fn with_checksum(id: u64) -> u64 {
    let random = id >> CHECKSUM_BITS;
    let checksum = crc32c::crc32c(&random.to_be_bytes()) >> (u32::BITS - CHECKSUM_BITS);
    random << CHECKSUM_BITS | u64::from(checksum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_generated_ids_are_those_of_a_repair() {
        let of_etcd = 0x8e9e_05c5_2164_694d;
        assert!(is_of_repair(MemberId::new(with_checksum(of_etcd))));
        assert!(!is_of_repair(MemberId::new(of_etcd)) && !is_of_repair(MemberId::new(0)));
    }
}
