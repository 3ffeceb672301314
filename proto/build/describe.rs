//! The part of the build script that generates a static description of each message in the services
//! for clients. `src/description.rs` defines the types of these descriptions and includes the
//! generated code. The server uses them to convert messages to JSON and back, and to check how
//! deeply a request is nested.

use std::collections::HashSet;
use std::fmt::Write;

use heck::ToUpperCamelCase;
use protox::prost_reflect::{
    Cardinality, DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor,
};

/// The packages whose services are described.
const PACKAGES: [&str; 4] = ["etcdserverpb", "v3lockpb", "v3electionpb", "metastorepb"];
/// The request of the health service is described, so that its nesting can be checked. The service
/// itself is not, because its messages are never converted to JSON.
const HEALTH_REQUEST: &str = "grpc.health.v1.HealthCheckRequest";

/// Fields from this number on do not exist in etcd. They are not described, so that JSON is the
/// same as that of etcd.
const FIRST_OWN_FIELD: u32 = 1000;

/// Generates `METHODS`, and a static for each message and enumeration that they need.
pub(crate) fn services(pool: &DescriptorPool) -> String {
    let known = |service: &ServiceDescriptor| PACKAGES.contains(&service.package_name());
    let mut needed = Needed::default();
    needed.code.push_str(
        "/// The methods of the client's services.\npub static METHODS: &[Method] = &[\n",
    );
    for service in pool.services().filter(known) {
        for method in service.methods() {
            let input = needed.message(&method.input());
            let output = needed.message(&method.output());
            needed.add(format_args!(
                "Method {{ service: {:?}, name: {:?}, request: &{input}, response: &{output} }},\n",
                service.full_name(),
                method.name(),
            ));
        }
    }
    needed.code.push_str("];\n");

    let health = pool.get_message_by_name(HEALTH_REQUEST);
    needed.message(&health.expect("health.proto has it"));

    while let Some(next) = needed.waiting.pop() {
        match next {
            Type::Message(message) => needed.write_message(&message),
            Type::Enum(described) => needed.write_enum(&described),
        }
    }
    needed.code
}

enum Type {
    Message(MessageDescriptor),
    Enum(EnumDescriptor),
}

/// The code that has been generated so far, and the types that still need a description.
#[derive(Default)]
struct Needed {
    code: String,
    /// The identifiers of all types that are generated or waiting.
    named: HashSet<String>,
    /// The types that are referenced but not generated yet.
    waiting: Vec<Type>,
}

impl Needed {
    fn add(&mut self, text: std::fmt::Arguments<'_>) {
        self.code
            .write_fmt(text)
            .expect("a String takes everything");
    }

    /// Returns the name of the static for a message, and queues the message if it is new.
    fn message(&mut self, message: &MessageDescriptor) -> String {
        let name = identifier(message.full_name());
        if self.named.insert(name.clone()) {
            self.waiting.push(Type::Message(message.clone()));
        }
        name
    }

    /// Returns the name of the static for an enumeration, and queues the enumeration if it is new.
    fn enumeration(&mut self, described: &EnumDescriptor) -> String {
        let name = identifier(described.full_name());
        if self.named.insert(name.clone()) {
            self.waiting.push(Type::Enum(described.clone()));
        }
        name
    }

    fn write_enum(&mut self, described: &EnumDescriptor) {
        let values: Vec<_> = described
            .values()
            .map(|value| (value.name().to_owned(), value.number()))
            .collect();
        let name = identifier(described.full_name());
        self.add(format_args!(
            "static {name}: Enumeration = Enumeration {{ values: &{values:?} }};\n"
        ));
    }

    fn write_message(&mut self, message: &MessageDescriptor) {
        let name = identifier(message.full_name());
        let known = |field: &FieldDescriptor| field.number() < FIRST_OWN_FIELD;
        let fields = message.fields().filter(known);
        let fields: String = fields.map(|field| self.field(&field)).collect();
        self.add(format_args!(
            "static {name}: Message = Message {{ fields: &[\n{fields}] }};\n"
        ));
        // Nested message types are never requests or responses.
        if message.parent_message().is_none() {
            let path = rust_path(message);
            self.add(format_args!(
                "impl Described for {path} {{ const DESCRIPTION: &'static Message = &{name}; }}\n"
            ));
        }
    }

    fn field(&mut self, field: &FieldDescriptor) -> String {
        let number = field.number();
        let json_name = field.json_name();
        // The description has the name that etcd gives the field. If a field declares a separate
        // JSON name, that is etcd's name, and the field's own name was chosen for the generated
        // code.
        let name = if json_name == camel_case(field.name()) {
            field.name()
        } else {
            json_name
        };

        let repeated = field.cardinality() == Cardinality::Repeated;
        let oneof = field
            .containing_oneof()
            .map(|oneof| oneof.full_name().to_owned());
        let kind = self.kind(&field.kind());
        format!(
            "Field {{ number: {number}, name: {name:?}, json_name: {json_name:?}, kind: Kind::{kind}, repeated: {repeated}, oneof: {oneof:?} }},\n"
        )
    }

    fn kind(&mut self, kind: &Kind) -> String {
        match kind {
            Kind::Message(message) => format!("Message(&{})", self.message(message)),
            Kind::Enum(described) => format!("Enum(&{})", self.enumeration(described)),
            Kind::Bool => "Bool".to_owned(),
            Kind::Int32 => "Int32".to_owned(),
            Kind::Int64 => "Int64".to_owned(),
            Kind::Uint32 => "Uint32".to_owned(),
            Kind::Uint64 => "Uint64".to_owned(),
            Kind::String => "String".to_owned(),
            Kind::Bytes => "Bytes".to_owned(),
            other => panic!("etcd uses no {other:?}"),
        }
    }
}

/// `etcdserverpb.Compare.CompareResult` becomes `ETCDSERVERPB_COMPARE_COMPARERESULT`.
fn identifier(name: &str) -> String {
    name.replace('.', "_").to_uppercase()
}

/// `etcdserverpb.HashKVRequest` becomes `crate::etcdserverpb::HashKvRequest`, as prost names it.
fn rust_path(message: &MessageDescriptor) -> String {
    let module = match message.package_name() {
        "grpc.health.v1" => "healthpb",
        package => package,
    };
    let name = message.name().to_upper_camel_case();
    format!("crate::{module}::{name}")
}

/// Returns the default JSON name of a field, by protobuf's rule.
fn camel_case(name: &str) -> String {
    let mut capital = false;
    let mut json = String::new();
    for letter in name.chars() {
        if letter != '_' {
            json.push(if capital {
                letter.to_ascii_uppercase()
            } else {
                letter
            });
        }
        capital = letter == '_';
    }
    json
}
