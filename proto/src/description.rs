//! Descriptions of the messages in the client API: the names, numbers and types of their fields,
//! from `proto/*.proto`. The build script generates one for each message, and the list `METHODS`.
//!
//! With them, the server converts messages to and from JSON, and checks their nesting, without code
//! for each type of message.

/// A method of a gRPC service, with the descriptions of its messages.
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

/// A message type that has a description.
pub trait Described {
    const DESCRIPTION: &'static Message;
}

#[derive(Debug)]
pub struct Field {
    pub number: u32,
    /// The field's name in etcd's own declaration.
    pub name: &'static str,
    /// The field's name in JSON, unless the original names are requested.
    pub json_name: &'static str,
    pub kind: Kind,
    pub repeated: bool,
    /// The full name of the `oneof` that contains the field.
    pub oneof: Option<&'static str>,
}

/// The type of a field's value. etcd's protocol uses no other types of protobuf.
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
