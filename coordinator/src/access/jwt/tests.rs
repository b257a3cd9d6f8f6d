use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, PublicKeyData};
use ring::rand::SystemRandom;
use ring::signature::{
    self as ring_signature, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair, RsaPublicKeyComponents,
};
use serde_json::{Value, json};

use super::*;
use crate::access::Role;

struct Issuer {
    pair: KeyPair,
    kid: &'static str,
}

fn b64(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

impl Issuer {
    fn new(kid: &'static str) -> Self {
        Self {
            pair: KeyPair::generate().unwrap(),
            kid,
        }
    }

    fn jwk(&self) -> Value {
        let point = self.pair.der_bytes();
        json!({ "kty": "EC", "crv": "P-256", "kid": self.kid, "use": "sig", "x": b64(&point[1..33]), "y": b64(&point[33..]) })
    }

    fn sign(&self, claims: &Value) -> String {
        let random = SystemRandom::new();
        let kind = &ring_signature::ECDSA_P256_SHA256_FIXED_SIGNING;
        let key = EcdsaKeyPair::from_pkcs8(kind, self.pair.serialized_der(), &random).unwrap();
        token("ES256", self.kid, claims, |message| {
            key.sign(&random, message).unwrap().as_ref().to_vec()
        })
    }
}

/// A token whose signature is what `sign` makes of its header and claims.
fn token(alg: &str, kid: &str, claims: &Value, sign: impl FnOnce(&[u8]) -> Vec<u8>) -> String {
    let header = json!({ "alg": alg, "typ": "JWT", "kid": kid }).to_string();
    let message = format!("{}.{}", b64(header.as_bytes()), b64(claims.to_string().as_bytes()));
    let signature = sign(message.as_bytes());
    format!("{message}.{}", b64(&signature))
}

fn config(keys: &Value, name: &str) -> JwtConfig {
    let jwks = std::env::temp_dir().join(format!("omma-jwks-{}-{name}", std::process::id()));
    std::fs::write(&jwks, keys.to_string()).unwrap();
    JwtConfig {
        issuer: "https://id.example".into(),
        audience: "omma".into(),
        jwks,
    }
}

fn claims() -> Value {
    json!({
        "sub": "ann", "iss": "https://id.example", "aud": ["omma", "other"], "exp": now() + 60,
        "omma_roles": ["read", "root"], "omma_collections": ["photos"],
    })
}

#[test]
fn a_valid_token_has_a_name_roles_and_collections() {
    let issuer = Issuer::new("k1");
    let tokens = config(&json!({ "keys": [issuer.jwk()] }), "good").load().unwrap();
    let caller = tokens.holder(&issuer.sign(&claims())).unwrap();
    assert_eq!(caller.name.as_deref(), Some("jwt:ann"));
    assert!(caller.check_role(Role::Read).is_ok() && caller.check_role(Role::Admin).is_err());
    assert!(caller.may_see("photos") && !caller.may_see("shop"));
    // Without claims for Omma it has no rights.
    let bare = json!({ "sub": "ann", "iss": "https://id.example", "aud": "omma", "exp": now() + 60 });
    let caller = tokens.holder(&issuer.sign(&bare)).unwrap();
    assert!(caller.check_role(Role::Read).is_err() && !caller.may_see("photos"));
}

/// A key for this test, as PKCS #1 in base64: ring makes none.
const RSA: &str = concat!(
    "MIIEpQIBAAKCAQEA00fdRBqg+ooK7K/F6Sir/uKny+KUeRbqviNGYlMaS3BRiEPz16HhXCbTDcOfEpDeD9vqJ01iqsHQakGDQ6vYBQZOTVb7lB",
    "IXMnYMtRUW6JlHNPWR1a9hYzS+4p1+sHQH+ZGYa1NJugmiQd8ncLJ1wPJRSAYjA4kWSgNJ2b8v5A7h6YUmah3r4s276vXA9W4f9TszHHZICkrk",
    "rMBx1I4TLfcAMbP99ryO+VsSXkCfhH5QCuGhv0Oo/AqXW9kmg1Y6Psaj4PEsvAaIGAN9IVsbvlbmY8fyr7lCPHRn/G+hjTFw4HzTS2ny0zbe9H",
    "ItvHCDPBJ5343MbmDII+kU18HZowIDAQABAoIBAE+v1SZwnLKiCgjHKvALpQNXXU4qwTECkbrw9wTyrwIw9K9eYcO8jJEDG6sfUwnflcGJgkEc",
    "kNAylXbeCrIlSC5s+G93FR/9yr3/hD9wGtnTpeW1kTF1GlgedrhmCnhm6vMYFNK18SK3q3kIv4lj5cHGIx31IpOcyslTgDEeSOPMgX4qNa8lFP",
    "qScrNYm2O5j2okashBifYUa7BuGAKYn5npfZ0O8U10Jyyc58idryRZyggt7aHTZuRLtVj/gZzzu+84+vNjpgHxPLMBXuYN0i82WDDuZ50K0V7J",
    "wQB2u7fwINaxDV3aVDNo1G/kgH0v/sMjtsyfy6x/6gJHgk6ixGECgYEA9TuaxBzUVzkfinB6MYrEk8SuGFMNPxX0VhAILsCQuwJeOzX82alpYW",
    "Nr29ZtlnPDXMBi83N0zke+vd6NW2vlzZUz18uDzTvGpUBrW4s/zbMssFNImBUMnPLR7RIg3/GzQ/O10Wbm7MKCiCQusS1qBaMkA3Jc7a4xwjVA",
    "9LmBtQkCgYEA3I6kGqj6k9vK7j57fY7cI6akNiR8IXZvxJqWqPDPsIIrIxRmeqc1AzKXR4qbAes1TUrJBip9YU4BjauPv5yH93mx2Fzx/PMdVD",
    "80Bes7eH7y3tjFhrBGNl7AP3Gx3oRGQuTDJ2/lqVqJtkZ3eU9Ta/AHB5WTi/8jAQVnwxd3UEsCgYEA5MPFjEyYiQVwtuRWGQEqf+5puadAJCmG",
    "1QH/oB1i5hE/dlzWkvXGqGLmqx1M/ZzgEhYmOJTr0cJ73QNPOolcxnr48cWYHkw08tM1UyCDVJBgj9whTD3WllKuIklXAZGneSxP4BfuM87/la",
    "CrLfz/emLFpbF5nv9wy4qCHckvhoECgYEAsQakXOmoRikyFkt8XujddJf6UaKzJ0CisRDLQEoYyTmRWhSztFqkyC5BEiEEDWQ2YhVWiGZuQD2W",
    "LZm4RTlkQJQi1OC1MiwILGiWXvHRyANM+OTQlizCDj263LFq7IkKxAJNSUgc8/NBeVXR60JqWMZNPh8mUEW2WMl34TTihUUCgYEA5oK7TIKpAA",
    "M2C5BaQ6gqO/SzWsUbWSU3efsL1wuNRiuizuL8C4xOKHNmZAg9ZuF4jNvYy6D4Ja4n5R+O7fabzBGqQT1NbRUzkSwJxK1bfQ++16hsEg26pwiy",
    "yPpUUVO1XUfmzfAFKdJUmhqsEMvB9MWjCL9OKuR/yqPqEGYTZ3Y=",
);

#[test]
fn each_algorithm_is_verified() {
    let random = SystemRandom::new();
    let rsa = RsaKeyPair::from_der(&base64::engine::general_purpose::STANDARD.decode(RSA).unwrap()).unwrap();
    let ed = Ed25519KeyPair::from_pkcs8(Ed25519KeyPair::generate_pkcs8(&random).unwrap().as_ref()).unwrap();
    let p384 = &ring_signature::ECDSA_P384_SHA384_FIXED_SIGNING;
    let ec = EcdsaKeyPair::generate_pkcs8(p384, &random).unwrap();
    let ec = EcdsaKeyPair::from_pkcs8(p384, ec.as_ref(), &random).unwrap();
    let public = rsa.public();
    let point = ec.public_key().as_ref();
    let RsaPublicKeyComponents { n, e } = RsaPublicKeyComponents::<Vec<u8>>::from(public);
    let keys = json!({ "keys": [
        { "kty": "RSA", "kid": "rsa", "n": b64(&n), "e": b64(&e) },
        { "kty": "EC", "crv": "P-384", "kid": "ec", "x": b64(&point[1..49]), "y": b64(&point[49..]) },
        { "kty": "OKP", "crv": "Ed25519", "kid": "ed", "x": b64(ed.public_key().as_ref()) },
    ] });
    let tokens = config(&keys, "algorithms").load().unwrap();
    let rsa_sign = |padding: &'static dyn ring_signature::RsaEncoding, message: &[u8]| {
        let mut signature = vec![0; public.modulus_len()];
        rsa.sign(padding, &random, message, &mut signature).unwrap();
        signature
    };
    type Sign<'a> = Box<dyn Fn(&[u8]) -> Vec<u8> + 'a>;
    let all: [(&str, &str, Sign<'_>); 8] = [
        (
            "RS256",
            "rsa",
            Box::new(|message| rsa_sign(&ring_signature::RSA_PKCS1_SHA256, message)),
        ),
        (
            "RS384",
            "rsa",
            Box::new(|message| rsa_sign(&ring_signature::RSA_PKCS1_SHA384, message)),
        ),
        (
            "RS512",
            "rsa",
            Box::new(|message| rsa_sign(&ring_signature::RSA_PKCS1_SHA512, message)),
        ),
        (
            "PS256",
            "rsa",
            Box::new(|message| rsa_sign(&ring_signature::RSA_PSS_SHA256, message)),
        ),
        (
            "PS384",
            "rsa",
            Box::new(|message| rsa_sign(&ring_signature::RSA_PSS_SHA384, message)),
        ),
        (
            "PS512",
            "rsa",
            Box::new(|message| rsa_sign(&ring_signature::RSA_PSS_SHA512, message)),
        ),
        (
            "ES384",
            "ec",
            Box::new(|message| ec.sign(&random, message).unwrap().as_ref().to_vec()),
        ),
        ("EdDSA", "ed", Box::new(|message| ed.sign(message).as_ref().to_vec())),
    ];
    for (alg, kid, sign) in all {
        let good = token(alg, kid, &claims(), &sign);
        assert!(tokens.holder(&good).is_ok(), "{alg}");
        let of_another = token(alg, kid, &claims(), |_| sign(b"something else"));
        assert!(tokens.holder(&of_another).is_err(), "{alg}");
    }
}

#[test]
fn tokens_for_others_and_expired_ones_are_refused() {
    let issuer = Issuer::new("k1");
    let tokens = config(&json!({ "keys": [issuer.jwk()] }), "bad").load().unwrap();
    for (claim, value) in [
        ("iss", json!("https://evil.example")),
        ("iss", Value::Null),
        ("aud", json!("other")),
        ("aud", Value::Null),
        ("exp", json!(now() - 120)),
        ("exp", Value::Null),
        ("exp", json!((now() + 60).to_string())),
        ("nbf", json!(now() + 120)),
        ("nbf", json!((now() + 120).to_string())),
        ("nbf", json!([now() + 120])),
        ("sub", json!("")),
        ("sub", json!("a\nb")),
        ("sub", Value::Null),
        ("omma_collections", json!(["*", "photos"])),
    ] {
        let mut claims = claims();
        match &value {
            Value::Null => drop(claims.as_object_mut().unwrap().remove(claim)),
            value => claims[claim] = value.clone(),
        }
        assert!(tokens.holder(&issuer.sign(&claims)).is_err(), "{claim} {value}");
    }
}

#[test]
fn a_token_may_be_good_for_ever() {
    let issuer = Issuer::new("k1");
    let tokens = config(&json!({ "keys": [issuer.jwk()] }), "endless").load().unwrap();
    let mut claims = claims();
    claims["exp"] = json!(u64::MAX);
    let token = issuer.sign(&claims);
    assert!(tokens.holder(&token).is_ok() && tokens.holder(&token).is_ok());
}

#[test]
fn only_signatures_of_the_issuers_keys_are_believed() {
    let issuer = Issuer::new("k1");
    let stranger = Issuer::new("k1");
    let tokens = config(&json!({ "keys": [issuer.jwk(), Issuer::new("k2").jwk()] }), "keys")
        .load()
        .unwrap();
    let good = issuer.sign(&claims());
    assert!(tokens.holder(&good).is_ok());
    assert!(
        tokens.holder(&stranger.sign(&claims())).is_err(),
        "another key with the same kid"
    );
    assert!(
        tokens
            .holder(
                &Issuer {
                    pair: issuer.pair,
                    kid: "k3"
                }
                .sign(&claims())
            )
            .is_err(),
        "an unknown kid"
    );

    let parts: Vec<&str> = good.split('.').collect();
    let body = b64(
        json!({ "sub": "root", "iss": "https://id.example", "aud": "omma", "exp": now() + 60,
        "omma_roles": ["admin"], "omma_collections": ["*"] })
        .to_string()
        .as_bytes(),
    );
    let header = |alg: &str| b64(json!({ "alg": alg, "typ": "JWT", "kid": "k1" }).to_string().as_bytes());
    for forged in [
        format!("{}.{body}.{}", parts[0], parts[2]),
        format!("{}.{body}.", header("none")),
        format!("{}.{body}.{}", header("none"), parts[2]),
        format!("{}.{body}.{}", header("RS256"), parts[2]),
        // The public key as a shared secret.
        {
            let secret = ring::hmac::Key::new(
                ring::hmac::HMAC_SHA256,
                tokens.keys[0].id.as_deref().unwrap().as_bytes(),
            );
            token("HS256", "k1", &claims(), |message| {
                ring::hmac::sign(&secret, message).as_ref().to_vec()
            })
        },
        format!("{}.{}", parts[0], parts[1]),
        String::new(),
        "..".to_owned(),
        format!("{good}{}", "A".repeat(8 << 10)),
    ] {
        assert!(tokens.holder(&forged).is_err(), "{forged:.80}");
    }
}

#[test]
fn a_new_key_set_is_taken_without_a_restart() {
    let old = Issuer::new("k1");
    let new = Issuer::new("k2");
    let config = config(&json!({ "keys": [old.jwk()] }), "rotated");
    let watched = config.watch().unwrap();
    let known = |issuer: &Issuer| watched.get().holder(&issuer.sign(&claims())).is_ok();
    assert!(known(&old) && !known(&new));
    // Another length, so that the change is noticed even if file times are coarse.
    std::fs::write(
        &config.jwks,
        json!({ "keys": [new.jwk(), Issuer::new("k3").jwk()] }).to_string(),
    )
    .unwrap();
    let begin = SystemTime::now();
    while !known(&new) {
        assert!(begin.elapsed().unwrap().as_secs() < 20, "the new key is not known");
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    assert!(!known(&old), "the old key is still believed");
}

#[test]
fn key_sets_hold_public_keys_for_signatures() {
    let good = Issuer::new("k1").jwk();
    for (name, keys) in [
        ("none", json!({ "keys": [] })),
        (
            "shared",
            json!({ "keys": [{ "kty": "oct", "k": "c2VjcmV0", "kid": "k1" }] }),
        ),
        (
            "other-use",
            json!({ "keys": [{ "kty": "EC", "crv": "P-256", "use": "enc", "x": good["x"], "y": good["y"] }] }),
        ),
        (
            "other-alg",
            json!({ "keys": [{ "kty": "EC", "crv": "P-256", "alg": "RS256", "x": good["x"], "y": good["y"] }] }),
        ),
        ("no-json", json!("x")),
    ] {
        assert!(config(&keys, name).load().is_err(), "{name}");
    }
}

/// RFC 7517, section 5.
#[test]
fn keys_for_something_else_are_ignored() {
    let issuer = Issuer::new("k1");
    let mut encrypts = Issuer::new("k2").jwk();
    encrypts["use"] = json!("enc");
    let mut other_alg = Issuer::new("k3").jwk();
    other_alg["alg"] = json!("ECDH-ES");
    let odd = [
        encrypts,
        other_alg,
        json!({ "kty": "AKP", "alg": "ML-DSA-44", "pub": "AA", "kid": "k4" }),
        json!({ "kty": "EC", "crv": "secp256k1", "x": "AA", "y": "AA", "kid": "k5" }),
        json!({ "kty": "EC", "crv": "P-256", "kid": "k6" }),
        json!({ "kty": "oct", "k": "c2VjcmV0", "kid": "k7" }),
        json!({ "kid": "k8" }),
        json!("k9"),
    ];
    for (i, key) in odd.iter().enumerate() {
        let set = json!({ "keys": [key, issuer.jwk(), key] });
        let tokens = config(&set, &format!("odd-{i}")).load().unwrap();
        assert_eq!(tokens.keys.len(), 1, "{key}");
        assert!(tokens.holder(&issuer.sign(&claims())).is_ok(), "{key}");
        let alone = config(&json!({ "keys": [key, key] }), &format!("odd-alone-{i}"))
            .load()
            .map(drop);
        assert!(
            alone.is_err_and(|e| e.to_string().contains("none of its 2 keys")),
            "{key}"
        );
    }
}
