//! Descriptors of the messages in the client API: names, numbers and types from `proto/*.proto`.
//!
//! Used to convert messages without code for each of them.

#[derive(Debug)]
pub struct Method {
    /// The service's full name, such as `etcdserverpb.KV`.
    pub service: &'static str,
    /// The method's name, such as `Range`.
    pub name: &'static str,
    pub request: &'static Message,
    pub response: &'static Message,
}

/// The fields of a message, in the order of their declaration.
pub struct Message {
    pub fields: &'static [Field],
}

/// A message type that has a descriptor.
pub trait Described {
    const DESCRIPTION: &'static Message;
}

#[derive(Debug)]
pub struct Field {
    pub number: u32,
    /// Its name in etcd's own declaration.
    pub name: &'static str,
    /// Its name in JSON, unless the original names are requested.
    pub json_name: &'static str,
    pub kind: Kind,
    pub repeated: bool,
    /// The full name of the `oneof` that contains the field.
    pub oneof: Option<&'static str>,
}

/// The type of a value; the protocol uses no others.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    String,
    Bytes,
    Enum(&'static Enumeration),
    Message(&'static Message),
}

#[derive(Debug)]
pub struct Enumeration {
    /// Each name with its number, in the order of their declaration.
    pub values: &'static [(&'static str, i32)],
}

impl std::fmt::Debug for Message {
    /// Shows only the field names, because a message may contain itself.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list()
            .entries(self.fields.iter().map(|field| field.name))
            .finish()
    }
}

impl Method {
    pub fn find(service: &str, name: &str) -> Option<&'static Self> {
        METHODS
            .iter()
            .find(|method| method.service == service && method.name == name)
    }
}

include!(concat!(env!("OUT_DIR"), "/descriptions.rs"));
