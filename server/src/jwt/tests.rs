//! Tests tokens with every method. The keys in `test_keys` were created with openssl: `genrsa -traditional`, `ecparam
//! -genkey`, `genpkey`.

use std::path::Path;

use super::*;

fn jwt(method: &str, public: &str, private: &str) -> Result<Jwt, Error> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/jwt/test_keys");
    let mut options = BTreeMap::from([("sign-method".to_owned(), method.to_owned())]);
    for (option, file) in [("pub-key", public), ("priv-key", private)] {
        if !file.is_empty() {
            options.insert(
                option.to_owned(),
                directory.join(file).display().to_string(),
            );
        }
    }
    Jwt::open(&options)
}

fn ann() -> TokenClaims {
    TokenClaims {
        user: "ann".to_owned(),
        auth_revision: 7,
    }
}

#[test]
fn tokens_of_every_signing_method_contain_their_user() {
    for (method, public, private) in [
        ("HS256", "", "ed.pub"),
        ("HS384", "", "ed.pub"),
        ("HS512", "", "ed.pub"),
        ("RS256", "rsa.pub", "rsa.key"),
        ("RS384", "rsa.crt", "rsa.key"),
        ("RS512", "", "rsa.key"),
        ("PS256", "rsa.pub", "rsa.key"),
        ("PS384", "rsa.crt", "rsa.key"),
        ("PS512", "", "rsa.key"),
        ("ES256", "ec.pub", "ec.key"),
        ("ES384", "", "ec384.key"),
        ("ES512", "", "ec521.key"),
        ("EdDSA", "ed.pub", "ed.key"),
    ] {
        let signer = jwt(method, public, private).expect(method);
        let token = signer.sign(&ann()).expect(method);
        assert_eq!(signer.verify(&token), Some(ann()), "{method}");
        let (signed, signature) = token.rsplit_once('.').expect("three parts");
        let modified = signed.replace('J', "K");
        assert_eq!(
            signer.verify(&format!("{modified}.{signature}")),
            None,
            "{method}"
        );
        assert_eq!(signer.verify(&format!("{signed}.")), None, "{method}");
        if !public.is_empty() {
            // With only the public key, a member verifies tokens but cannot create them.
            let reader = jwt(method, public, "").expect(method);
            assert_eq!(reader.verify(&token), Some(ann()), "{method}");
            let error = reader
                .sign(&ann())
                .expect_err("there is no key to sign with");
            assert_eq!(error, "auth: token signing attempted with verify-only key");
        }
    }
}

#[test]
fn a_token_expires() {
    let jwt = jwt("HS256", "", "ed.pub").expect("a key");
    let token = jwt.sign(&ann()).expect("a token");
    let now = seconds_since_epoch();
    assert_eq!(jwt.read_at(now + 298.0, &token), Some(ann()));
    assert_eq!(jwt.read_at(now + 301.0, &token), None);
}

#[test]
fn a_time_is_a_number_or_missing() {
    let jwt = jwt("HS256", "", "ed.pub").expect("a key");
    let is_valid = |times: &str| {
        let header = BASE64.encode(r#"{"alg":"HS256"}"#);
        let claims = BASE64.encode(format!(r#"{{{times}"username":"ann","revision":7}}"#));
        let signed = format!("{header}.{claims}");
        let signature = BASE64.encode(jwt.key().sign(signed.as_bytes()).expect("a signature"));
        let token = format!("{signed}.{signature}");
        jwt.read_at(100.0, &token).is_some()
    };

    for times in ["", r#""exp":101,"#, r#""exp":1e3,"nbf":99.5,"#] {
        assert!(is_valid(times), "{times}");
    }
    for times in [r#""exp":null,"#, r#""nbf":null,"#, r#""exp":"101","#] {
        assert!(!is_valid(times), "{times}");
    }
}

#[test]
fn a_token_cannot_choose_its_signing_method() {
    let rsa = jwt("RS256", "rsa.pub", "rsa.key").expect("keys");
    // Signed with the public key as an HMAC secret, which everyone can know.
    let forged = jwt("HS256", "", "rsa.pub").expect("a key").sign(&ann());
    assert_eq!(rsa.verify(&forged.expect("a token")), None);
    let claims = BASE64.encode(r#"{"username":"ann","revision":7}"#);
    let unsigned = format!("{}.{claims}.", BASE64.encode(r#"{"alg":"none"}"#));
    assert_eq!(rsa.verify(&unsigned), None);
    for text in ["", ".", "..", "a.b.c", "bad.1"] {
        assert_eq!(rsa.verify(text), None, "{text}");
    }
}

#[test]
fn unusable_keys_are_rejected_with_the_errors_of_etcd() {
    let error_of = |method, public, private| match jwt(method, public, private) {
        Ok(_) => panic!("{method} with {public:?} and {private:?}"),
        Err(error) => error.to_string(),
    };
    assert_eq!(error_of("RS256", "", ""), "auth: missing key data");
    assert_eq!(error_of("HS256", "rsa.pub", ""), "auth: missing key data");
    assert_eq!(
        error_of("none", "", "rsa.key"),
        "auth: invalid auth options"
    );
    let mismatch = "auth: public and private keys don't match";
    assert_eq!(error_of("EdDSA", "ec.pub", "ed.key"), mismatch);
    assert!(error_of("ES256", "", "rsa.key").ends_with("no key for ES256"));
    assert!(error_of("RS256", "ec.pub", "").ends_with("no key for RS256"));
    assert!(error_of("ES384", "ec.pub", "").ends_with("no key for ES384"));
    assert!(error_of("RS256", "", "none").contains("No such file"));
}

#[test]
fn a_key_that_is_skipped_is_named_with_the_cause() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().to_str().expect("UTF-8");
    let encrypted = include_str!("test_keys/ec.key").replace("EC PRIVATE", "ENCRYPTED PRIVATE");
    let with_bom = format!("\u{feff}{}", include_str!("test_keys/ec.pub"));
    for (text, public, private, cause) in [
        (encrypted, "", path, "the key is encrypted"),
        (with_bom, path, "", "byte order mark"),
    ] {
        std::fs::write(path, text).expect("written");
        let error = jwt("ES256", public, private).err().expect("rejected");
        assert!(error.to_string().contains(cause), "{error}");
    }
}
