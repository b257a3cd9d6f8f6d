//! Every command that asks a web server follows the variables for proxies.

#[path = "../../common/src/http_client/test_server.rs"]
mod test_server;

use crate::{Place, finished, text};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_asks_the_proxy_and_names_it() {
    let place = Place::new().await;
    let (sender, asked) = std::sync::mpsc::channel();
    let proxy = test_server::serve(move |target, _| {
        sender.send(target.to_owned()).unwrap();
        ("407 Proxy Authentication Required".to_owned(), Vec::new())
    })
    .await;
    let with_password = proxy.replace("://", "://me:secret@");
    for (variable, endpoint, words) in [
        ("http_proxy", "", "index http://far.invalid/a.jpg"),
        ("HTTP_PROXY", "http://far.invalid", "index s3://photos"),
        ("https_proxy", "https://far.invalid", "restore --from s3://backups/a"),
        ("HTTPS_PROXY", "", "model get someone/model --hub https://far.invalid"),
    ] {
        let mut command = place.omma(&words.split(' ').collect::<Vec<_>>());
        for name in ["http_proxy", "https_proxy", "no_proxy"] {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        command
            .env(variable, &with_password)
            .envs([("AWS_ENDPOINT_URL", endpoint), ("AWS_ALLOW_HTTP", "true")]);
        command.envs([("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]);
        let output = finished(command).await;
        let said = text(&[output.stdout, output.stderr].concat());
        assert!(
            said.contains(&format!("through the proxy {proxy}")) && !said.contains("secret"),
            "{words}: {said}"
        );
        let asked: Vec<String> = asked.try_iter().collect();
        assert!(
            asked.iter().any(|target| target.contains("far.invalid")),
            "{words}: {asked:?}"
        );
    }
}
