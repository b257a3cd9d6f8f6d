//! A JSON Web Token that is bound to a namespace, and the key set that verifies it. The private key was not kept: to
//! change the token, sign it with a new Ed25519 key, and replace both constants.

pub(super) const JWKS: &str =
    r#"{"keys":[{"kid":"1","crv":"Ed25519","x":"AZj-KPAEVTR_uxu5VEsDkTS1aSmu3bKde-EPW1zEf9s","kty":"OKP"}]}"#;

/// The token of `seller1`, which is valid until 2100. Its claims are:
///
/// ```json
/// {"iss": "https://id", "aud": "omma", "sub": "shop", "exp": 4102444800,
///  "omma_roles": ["read", "write", "admin", "backup"], "omma_collections": ["*"], "omma_namespace": "seller1"}
/// ```
pub(super) const SELLER_TOKEN: &str = concat!(
    "eyJhbGciOiJFZERTQSIsImtpZCI6IjEifQ.eyJpc3MiOiJodHRwczovL2lkIiwiYXVkIjoib21tYSIsInN1YiI6InNob3AiLCJleHAiOjQxMDI",
    "0NDQ4MDAsIm9tbWFfcm9sZXMiOlsicmVhZCIsIndyaXRlIiwiYWRtaW4iLCJiYWNrdXAiXSwib21tYV9jb2xsZWN0aW9ucyI6WyIqIl0sIm9tb",
    "WFfbmFtZXNwYWNlIjoic2VsbGVyMSJ9.xYNzE7LdCJF0AWMgbrn1hDe6QiZc3XM2llKW8oWysbN0jikLd8bzZCGgLNRQxC1NOSjQAb3vI1Z4TU",
    "1qvF24Bw",
);
