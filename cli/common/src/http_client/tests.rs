use super::test_server::serve;
use super::*;

/// A client with this proxy for both schemes, whatever the environment says. Empty: none.
fn client(proxy: &str) -> HttpClient {
    let proxies = Arc::new(Proxies::new(|name| name.starts_with("http").then(|| proxy.to_owned())));
    HttpClient::new(Settings {
        plaintext: Plaintext::Anywhere,
        proxies,
        ..Settings::default()
    })
    .unwrap()
}

async fn get(client: &HttpClient, url: &str) -> Result<String, RequestError> {
    Ok(client
        .get(Url::parse(url).unwrap(), &HeaderMap::new())
        .await?
        .text()
        .await
        .unwrap())
}

/// Redirects to what follows `?`, or else answers with the head of the request.
async fn echo() -> String {
    serve(|target, request| match target.split_once('?') {
        Some((_, to)) => (format!("302 Found\nLocation: {to}\nSet-Cookie: seen=1"), Vec::new()),
        None => ("200 OK".to_owned(), request.into()),
    })
    .await
}

#[tokio::test]
async fn no_redirect_leads_to_another_server_of_this_machine() {
    let (server, victim) = (echo().await, echo().await);
    let port = victim.rsplit(':').next().unwrap();
    // Through a proxy, the server counts as a public one.
    for (client, server) in [
        (client(""), server.as_str()),
        (client(&server), "http://stranger.invalid"),
    ] {
        for host in [
            "127.0.0.1",
            "localhost",
            "2130706433",
            "0.0.0.0",
            "[::ffff:127.0.0.1]",
            "169.254.169.254",
        ] {
            let error = get(&client, &format!("{server}/?http://{host}:{port}/"))
                .await
                .unwrap_err();
            assert!(
                error.to_string().contains("on this machine or a private network"),
                "{host}: {error}"
            );
        }
        assert!(
            get(&client, &format!("{server}/?/itself"))
                .await
                .unwrap()
                .contains("/itself")
        );
        assert!(
            get(&client, &victim.replace("127.0.0.1", "localhost")).await.is_ok(),
            "the user has named it"
        );
    }
    let error = get(&client(&server), "http://stranger.invalid/?http://10.0.0.1/")
        .await
        .unwrap_err();
    assert!(error.to_string().contains("private network"), "{error}");
    assert!(
        get(&client(&server), "http://10.0.0.2/?http://10.0.0.1/").await.is_ok(),
        "within a private network"
    );
}

#[tokio::test]
async fn cookies_and_passwords_stay_with_their_server() {
    // "us" with the password "p", and "me" with "a@b".
    let client = client(&echo().await.replace("://", "://us:p@"));
    let own = get(&client, "http://me:a%40b@a.invalid/?/b").await.unwrap();
    assert!(
        own.contains("\nauthorization: Basic bWU6YUBi") && own.contains("cookie: seen=1"),
        "{own}"
    );
    for url in ["http://me:a%40b@a.invalid/?http://b.invalid/", "http://a.invalid/"] {
        let other = get(&client, url).await.unwrap();
        assert!(other.contains("proxy-authorization: Basic dXM6cA=="), "{other}");
        assert!(!other.contains("bWU6YUBi") && !other.contains("cookie"), "{other}");
    }
}

#[tokio::test]
async fn a_failing_proxy_is_named_without_its_password() {
    let refusing = serve(|_, _| ("407 Proxy Authentication Required".to_owned(), Vec::new())).await;
    for (proxy, url) in [
        (refusing.as_str(), "https://a.invalid/"),
        ("http://127.0.0.1:1", "http://a.invalid/"),
    ] {
        let mut client = client(&proxy.replace("://", "://me:secret@"));
        // No handshake is reached, so the machine needs no certificate authorities.
        client.no_tls = None;
        let error = get(&client, url).await.unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("a.invalid cannot be reached through the proxy {proxy}: ")),
            "{error}"
        );
        assert!(!error.contains("secret"), "{error}");
    }
}

#[tokio::test]
async fn a_server_that_is_away_is_not_asked_for_ever() {
    let client = client("");
    for attempt in 0..MOST_FAILURES + 2 {
        let error = get(&client, &format!("http://127.0.0.1:1/{attempt}"))
            .await
            .unwrap_err();
        assert_eq!(
            matches!(error, RequestError::GivenUp(_)),
            attempt >= MOST_FAILURES,
            "{error}"
        );
        assert!(
            error.to_string().starts_with("127.0.0.1 cannot be reached: "),
            "{error}"
        );
    }
}

#[tokio::test]
async fn plaintext_needs_no_authorities_but_stays_on_loopback() {
    let trust = ServerTrust {
        ca: Some("/nowhere.pem".into()),
    };
    let proxies = Arc::new(Proxies::new(|_| None));
    let client = HttpClient::new(Settings {
        trust,
        proxies,
        ..Settings::default()
    })
    .unwrap();
    assert!(get(&client, &echo().await).await.is_ok());
    assert_eq!(
        get(&client, "http://a.invalid/").await,
        Err(RequestError::Plaintext("a.invalid:80".into()))
    );
    assert!(
        get(&client, "https://a.invalid/")
            .await
            .unwrap_err()
            .to_string()
            .contains("/nowhere.pem")
    );
}
