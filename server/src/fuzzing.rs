//! Lets the fuzzer and the tests feed mutated input to the parsers of this crate: those of the
//! configuration, of JWTs and of their keys.
//!
//! Each [`Decoder`] generates valid inputs from which the mutations start, and returns whether an
//! input was accepted. Its `memory_factor` limits the memory that it may use in relation to the
//! size of the input.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use metastore_api::{TokenClaims, TokenSigner as _};
use metastore_fuzzing::{Decoder, directory};

use crate::flag::{command_line, file};
use crate::jwt::{Error, Jwt};
use crate::logging::LogOptions;

/// Parses a configuration file.
pub const CONFIGURATION_FILE: Decoder = Decoder {
    name: "configuration-file",
    generate: || FILES.map(|text| text.as_bytes().to_vec()).into(),
    decode: |input| file::parse(input, &mut Vec::new()).is_ok(),
    // Aliases can multiply a document, and the shortest value has one byte.
    memory_factor: 600,
};

/// Parses a command line. Each line of the input is an argument.
pub const COMMAND_LINE: Decoder = Decoder {
    name: "command-line",
    generate: || vec![ARGUMENTS.as_bytes().to_vec()],
    decode: |input| {
        let text = String::from_utf8_lossy(input);
        let arguments: Vec<_> = text.lines().collect();
        command_line::parse(&arguments).is_ok()
    },
    memory_factor: 100,
};

/// Parses the JSON of `--log-rotation-config-json`.
pub const LOG_ROTATION: Decoder = Decoder {
    name: "log-rotation",
    generate: || vec![ROTATION.as_bytes().to_vec()],
    decode: |input| {
        let json = String::from_utf8_lossy(input);
        let json = format!("--log-rotation-config-json={json}");
        let arguments = ["--enable-log-rotation", "--log-outputs=/a.log", &json];
        let line = command_line::parse(&arguments).expect("a command line");
        LogOptions::from_values(&line.values).is_ok()
    },
    memory_factor: 100,
};

/// Verifies the input as a JWT, and as the claims of a JWT with a valid signature.
pub const JWT: Decoder = Decoder {
    name: "jwt",
    generate: generate_tokens,
    decode: |input| {
        let text = String::from_utf8_lossy(input);
        let is_valid = VERIFIER.verify(&text).is_some();
        VERIFIER.verify(&sign(input)).is_some() || is_valid
    },
    memory_factor: 50,
};

/// Reads a file with a private or a public key of JWTs, and signs with the private one.
pub const JWT_KEY: Decoder = Decoder {
    name: "jwt-key",
    generate: || {
        let read = |name| fs::read(test_key(name)).expect("the key exists");
        KEYS.map(read).into()
    },
    decode: |input| {
        let files = directory();
        let path = files.path().join("key");
        fs::write(&path, input).expect("the input can be written");
        let open = |method| {
            let signer = open_jwt(method, "priv-key", &path);
            let can_sign = signer.is_ok_and(|signer| signer.sign(&claims()).is_ok());
            open_jwt(method, "pub-key", &path).is_ok() || can_sign
        };
        ["RS256", "ES256", "EdDSA"].map(open).contains(&true)
    },
    memory_factor: 200,
};

const FILES: [&str; 3] = [
    "name: a\ndata-dir: /tmp/a\nheartbeat-interval: 0x64\nquota-backend-bytes: 4_294_967_296\n\
     listen-peer-urls: http://127.0.0.1:2380,https://[::1]:2380\nlog-outputs: [stderr, 'a\\b']\n\
     feature-gates: CompactHashCheck=true\nunknown: {a: [1, 2.5, ~]}\n\
     prefix-quota-bytes: [/a/=1 /b/=2, {/c/: 1Gi}]\nvalue-cache-bytes: 1.5Mi\n",
    "client-transport-security: &tls\n  cert-file: \"a\\u0041\"\n  client-cert-auth: yes\n\
     peer-transport-security: *tls\nsocket-options:\n  reuse-port: true\nname: |\n  a\n  b\n",
    "{\"name\": \"json\", \"discovery-config\": {\"client\": {\"endpoints\": [\"a\"]}}}",
];

const ARGUMENTS: &str = "--name=a\n--heartbeat-interval\n0b11\n--initial-election-tick-advance=false\n\
    --listen-client-urls=http://127.0.0.1:2379,unix://localhost:2379\n--grpc-keepalive-min-time=1h5.5s\n\
    --feature-gates=AllAlpha=true,LeaseCheckpoint=false\n--cors=*\n--quota-backend-bytes=-1_000\n\
    --log-outputs=stderr,a\n--initial-cluster=a=http://127.0.0.1:2380\n";

const ROTATION: &str = r#"{"maxsize": 7, "maxage": 8, "maxbackups": 9, "compress": true}"#;

const KEYS: [&str; 7] = [
    "rsa.key", "rsa.pub", "rsa.crt", "ec.key", "ec.pub", "ed.key", "ed.pub",
];

/// The file with the secret of the tokens. HMAC accepts any file as its secret.
const SECRET: &str = "ed.pub";

static VERIFIER: LazyLock<Jwt> =
    LazyLock::new(|| open_jwt("HS256", "priv-key", &test_key(SECRET)).expect("the key is valid"));

fn open_jwt(method: &str, key_option: &str, path: &Path) -> Result<Jwt, Error> {
    let options = [
        ("sign-method", method.to_owned()),
        (key_option, path.display().to_string()),
    ];
    let options = options.map(|(option, value)| (option.to_owned(), value));
    Jwt::open(&BTreeMap::from(options))
}

fn test_key(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/jwt/test_keys");
    directory.join(name)
}

/// Creates a token with these claims and a valid signature.
fn sign(claims: &[u8]) -> String {
    static KEY: LazyLock<hmac::Key> = LazyLock::new(|| {
        let secret = fs::read(test_key(SECRET)).expect("the key exists");
        hmac::Key::new(hmac::HMAC_SHA256, &secret)
    });

    let header = BASE64.encode(r#"{"alg":"HS256"}"#);
    let signed = format!("{header}.{}", BASE64.encode(claims));
    let signature = hmac::sign(&KEY, signed.as_bytes());
    format!("{signed}.{}", BASE64.encode(signature))
}

fn claims() -> TokenClaims {
    TokenClaims {
        user: "ann".to_owned(),
        auth_revision: 7,
    }
}

fn generate_tokens() -> Vec<Vec<u8>> {
    // The token is not made by `Jwt::sign`, because it would then depend on the current time.
    let token = sign(br#"{"exp":4000000000,"revision":7,"username":"ann"}"#);
    let claims = br#"{"exp":4e9,"nbf":0,"revision":7,"username":"a\u00e4n","other":[null]}"#;
    vec![token.into_bytes(), claims.to_vec()]
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_configuration_file_is_read_or_rejected() {
        super::CONFIGURATION_FILE.test();
    }

    #[test]
    fn any_command_line_is_read_or_rejected() {
        super::COMMAND_LINE.test();
    }

    #[test]
    fn any_log_rotation_is_read_or_rejected() {
        super::LOG_ROTATION.test();
    }

    #[test]
    fn any_token_is_verified_or_rejected() {
        super::JWT.test();
    }

    #[test]
    fn any_key_of_tokens_is_read_or_rejected() {
        super::JWT_KEY.test();
    }
}
