//! What the messages of the client's services consist of: names, numbers and types, as `proto/*.proto` has them.
//!
//! Used to convert messages without code for each of them.

/// A method of a service.
#[derive(Debug)]
pub struct Method {
    /// The service's full name, such as `etcdserverpb.KV`.
    pub service: &'static str,
    /// The method's name, such as `Range`.
    pub name: &'static str,
    /// What it is asked with.
    pub request: &'static Message,
    /// What it answers with.
    pub response: &'static Message,
}

/// The fields of a message, in the order of their declaration.
pub struct Message {
    /// All of them.
    pub fields: &'static [Field],
}

/// A message whose fields are known.
pub trait Described {
    /// They.
    const DESCRIPTION: &'static Message;
}

/// One field.
#[derive(Debug)]
pub struct Field {
    /// Its number on the wire.
    pub number: u32,
    /// Its name in etcd's own declaration.
    pub name: &'static str,
    /// Its name in JSON, unless the original names are asked for.
    pub json_name: &'static str,
    /// The type of a value.
    pub kind: Kind,
    /// Whether it may have any number of values.
    pub repeated: bool,
    /// The full name of the group of fields of which only one has a value.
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

/// Names for numbers.
#[derive(Debug)]
pub struct Enumeration {
    /// Each name with its number, in the order of their declaration.
    pub values: &'static [(&'static str, i32)],
}

impl std::fmt::Debug for Message {
    /// Only the fields' names: a message may contain itself.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list()
            .entries(self.fields.iter().map(|field| field.name))
            .finish()
    }
}

impl Method {
    /// The method of this name.
    pub fn find(service: &str, name: &str) -> Option<&'static Self> {
        METHODS
            .iter()
            .find(|method| method.service == service && method.name == name)
    }
}

include!(concat!(env!("OUT_DIR"), "/descriptions.rs"));
