//! Reads all names of an address from `/etc/hosts`, because the operating system returns only the
//! first one. The check of a peer's certificate compares them with the names in that certificate.

use std::net::IpAddr;

const PATH: &str = "/etc/hosts";

/// Returns all names and aliases of the address, or none if the file cannot be read. The call
/// blocks.
pub(crate) fn names_of(address: IpAddr) -> Vec<String> {
    let content = metastore_files::read(PATH).unwrap_or_default();
    find_names(&String::from_utf8_lossy(&content), address)
}

fn find_names(text: &str, address: IpAddr) -> Vec<String> {
    let is_address = |field: &str| {
        let without_zone = field.split('%').next().unwrap_or_default();
        let listed = without_zone.parse::<IpAddr>();
        listed.is_ok_and(|listed| listed.to_canonical() == address)
    };

    let mut names = Vec::new();
    for line in text.lines() {
        let without_comment = line.split('#').next().unwrap_or_default();
        let mut fields = without_comment.split_ascii_whitespace();
        if fields.next().is_some_and(is_address) {
            names.extend(fields.map(str::to_owned));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_the_names_of_all_its_lines() {
        let text = "10.0.0.1 m1\tm1.example # old.example\r\n\
                    # 10.0.0.1 gone.example\n\
                    10.0.0.10 m10.example\n\
                    \n\
                    fe80:0::1%eth0 near.example\n\
                    ::ffff:10.0.0.1 mapped.example";
        let names = |address: &str| find_names(text, address.parse().unwrap());
        assert_eq!(names("10.0.0.1"), ["m1", "m1.example", "mapped.example"]);
        assert_eq!(names("fe80::1"), ["near.example"]);
        assert!(names("10.0.0.2").is_empty());
    }
}
