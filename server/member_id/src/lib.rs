//! The id of a member, as a type of its own, so that it cannot be confused with a term, an index or
//! the id of a cluster. The server and the operator share this crate.
//!
//! Messages and files store an id as a `u64`, and "no member" as 0. Code converts where it reads or
//! writes them, and uses `Option<MemberId>` in between.

use std::fmt;

/// The id of a member of a cluster.
///
/// It is formatted exactly like its number. Messages for users have `{:x}`, as in etcd.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(u64);

impl MemberId {
    /// Returns the id with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the number that messages and files store.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Reads a field in which 0 means "no member", such as the leader in a response.
    pub const fn from_optional(field: u64) -> Option<Self> {
        match field {
            0 => None,
            number => Some(Self(number)),
        }
    }

    /// Returns the value for a field in which 0 means "no member".
    pub const fn to_optional(id: Option<Self>) -> u64 {
        match id {
            Some(id) => id.0,
            None => 0,
        }
    }
}

/// openraft's test suite for logs needs this conversion. Other code calls [`MemberId::new`].
impl From<u64> for MemberId {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, formatter)
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, formatter)
    }
}

impl fmt::LowerHex for MemberId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_in_a_field_means_no_member() {
        let member = Some(MemberId::new(7));

        assert_eq!(MemberId::from_optional(0), None);
        assert_eq!(MemberId::from_optional(7), member);
        assert_eq!(MemberId::to_optional(None), 0);
        assert_eq!(MemberId::to_optional(member), 7);
    }

    #[test]
    fn an_id_is_formatted_like_its_number() {
        let id = MemberId::new(255);

        assert_eq!(format!("{id} {id:?} {id:x} {id:04x}"), "255 255 ff 00ff");
    }
}
