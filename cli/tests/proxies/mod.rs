//! Tests that every command that makes HTTP requests honors the proxy environment variables.

#[path = "../../common/src/http_client/test_server.rs"]
mod test_server;

use crate::{Fixture, run_to_completion, text};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_use_the_proxy_and_name_it_in_errors() {
    let fixture = Fixture::new().await;
    let (sender, requests) = std::sync::mpsc::channel();
    let proxy = test_server::serve(move |target, _| {
        sender.send(target.to_owned()).unwrap();
        ("407 Proxy Authentication Required".to_owned(), Vec::new())
    })
    .await;
    let with_password = proxy.replace("://", "://me:secret@");
    for (variable, endpoint, command_line) in [
        ("http_proxy", "", "index http://far.invalid/a.jpg"),
        ("HTTP_PROXY", "http://far.invalid", "index s3://photos"),
        ("https_proxy", "https://far.invalid", "restore --from s3://backups/a"),
        ("HTTPS_PROXY", "", "model get someone/model --hub https://far.invalid"),
    ] {
        let mut command = fixture.omma(&command_line.split(' ').collect::<Vec<_>>());
        for name in ["http_proxy", "https_proxy", "no_proxy"] {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        command
            .env(variable, &with_password)
            .envs([("AWS_ENDPOINT_URL", endpoint), ("AWS_ALLOW_HTTP", "true")]);
        command.envs([("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]);
        let output = run_to_completion(command).await;
        let messages = text(&[output.stdout, output.stderr].concat());
        assert!(
            messages.contains(&format!("through the proxy {proxy}")) && !messages.contains("secret"),
            "{command_line}: {messages}"
        );
        let requests: Vec<String> = requests.try_iter().collect();
        assert!(
            requests.iter().any(|target| target.contains("far.invalid")),
            "{command_line}: {requests:?}"
        );
    }
}
