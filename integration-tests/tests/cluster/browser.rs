//! Controls Chromium through the DevTools protocol, using NUL-terminated JSON messages over a pipe.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{Instant, timeout};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Evaluates to the sum of the values of all progress bars.
const TOTAL_PROGRESS: &str = "[...document.querySelectorAll('progress')].reduce((sum, bar) => sum + bar.value, 0)";

/// Starts Chromium, which reads from file descriptor 3 and writes to 4. The sandbox is disabled because it does not
/// work as root or in most containers.
const LAUNCH_COMMAND: &str = "exec chromium --headless --no-sandbox --disable-gpu --remote-debugging-pipe --user-data-dir=\"$1\" \
                     --no-first-run --disable-background-networking --disable-component-update --disable-sync \
                     3<&0 4>&1 </dev/null >/dev/null 2>&1";

/// Returns whether a log entry is a 404 for an original image. These are expected, since the web UI probes for
/// originals.
fn is_missing_original(entry: &Value) -> bool {
    let has = |name: &str, part: &str| entry[name].as_str().is_some_and(|text| text.contains(part));
    has("url", "/original?") && has("text", "status of 404")
}

/// A browser with one page.
pub(crate) struct Browser {
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    /// The DevTools session ID. Empty until the page has been created.
    session: String,
    last_id: u64,
    /// Console errors, uncaught exceptions and requests to external hosts.
    pub(crate) problems: Vec<String>,
    _process: Child,
    _profile: tempfile::TempDir,
}

impl Browser {
    /// Opens an empty page of this size, in pixels. Skips the test, and returns `None`, if there is no Chromium.
    pub(crate) async fn start(width: u32, height: u32) -> Result<Option<Self>> {
        if Command::new("chromium").arg("--version").output().await.is_err() {
            omma_test_support::skip("chromium");
            return Ok(None);
        }

        let profile = tempfile::tempdir()?;
        let mut command = Command::new("sh");
        command
            .args(["-c", LAUNCH_COMMAND, "sh"])
            .arg(profile.path())
            .kill_on_drop(true);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut browser = Self {
            input: process.stdin.take().context("no input")?,
            output: BufReader::new(process.stdout.take().context("no output")?),
            session: String::new(),
            last_id: 0,
            problems: Vec::new(),
            _process: process,
            _profile: profile,
        };

        let target = browser
            .call("Target.createTarget", json!({ "url": "about:blank" }))
            .await?;
        let parameters = json!({ "targetId": target["targetId"], "flatten": true });
        let attachment = browser.call("Target.attachToTarget", parameters).await?;
        browser.session = attachment["sessionId"].as_str().context("no session")?.to_owned();

        for domain in ["Page", "Runtime", "Log", "Network"] {
            browser.call(&format!("{domain}.enable"), json!({})).await?;
        }
        browser.resize(width, height).await?;
        Ok(Some(browser))
    }

    /// Sets the size of the page in pixels. A narrow page emulates a phone.
    pub(crate) async fn resize(&mut self, width: u32, height: u32) -> Result<()> {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500 });
        self.call("Emulation.setDeviceMetricsOverride", size).await?;
        Ok(())
    }

    /// Calls a DevTools method, and records any problems that are reported while waiting for its response.
    async fn call(&mut self, method: &str, parameters: Value) -> Result<Value> {
        self.last_id += 1;
        let mut message = json!({ "id": self.last_id, "method": method, "params": parameters });
        if !self.session.is_empty() {
            message["sessionId"] = json!(self.session);
        }
        self.input.write_all(format!("{message}\0").as_bytes()).await?;

        loop {
            let mut bytes = Vec::new();
            timeout(TIMEOUT, self.output.read_until(0, &mut bytes))
                .await
                .context("Chromium did not respond")??;
            let mut response: Value = serde_json::from_slice(bytes.strip_suffix(&[0]).context("Chromium has exited")?)?;
            if response["id"] != self.last_id {
                self.record_event(&response);
                continue;
            }
            if !response["error"].is_null() {
                bail!("{method}: {}", response["error"]);
            }
            return Ok(response["result"].take());
        }
    }

    fn record_event(&mut self, event: &Value) {
        let parameters = &event["params"];
        let url = parameters["request"]["url"].as_str().unwrap_or_default();
        let is_local = ["http://127.0.0.1:", "data:", "blob:"]
            .iter()
            .any(|prefix| url.starts_with(prefix));
        let is_problem = match event["method"].as_str() {
            Some("Runtime.exceptionThrown") => true,
            Some("Log.entryAdded") => {
                parameters["entry"]["level"] == "error" && !is_missing_original(&parameters["entry"])
            }
            Some("Network.requestWillBeSent") => !is_local,
            _ => false,
        };
        if is_problem {
            self.problems.push(parameters.to_string());
        }
    }

    /// Sets the preferred color scheme: "dark" or "light".
    pub(crate) async fn set_color_scheme(&mut self, scheme: &str) -> Result<()> {
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.call("Emulation.setEmulatedMedia", json!({ "features": features }))
            .await?;
        Ok(())
    }

    pub(crate) async fn open(&mut self, url: &str) -> Result<()> {
        self.call("Page.navigate", json!({ "url": url })).await?;
        Ok(())
    }

    /// Evaluates a JavaScript expression. If the value is a promise, waits for its result.
    pub(crate) async fn evaluate(&mut self, expression: &str) -> Result<Value> {
        let parameters = json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let mut response = self.call("Runtime.evaluate", parameters).await?;
        if !response["exceptionDetails"].is_null() {
            bail!("{expression}: {}", response["exceptionDetails"]);
        }
        Ok(response["result"]["value"].take())
    }

    /// Waits until an expression is truthy, and returns its value. Fails after [`TIMEOUT`], which restarts whenever a
    /// progress bar advances, because the duration of a job depends on the load of the machine.
    pub(crate) async fn wait(&mut self, expression: &str) -> Result<Value> {
        let guarded_expression = format!("(() => {{ try {{ return {expression}; }} catch {{ return null; }} }})()");
        let mut max_progress = 0.0;
        let mut deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            // Evaluations fail while the page is loading.
            let evaluation = timeout(TIMEOUT, self.evaluate(&guarded_expression)).await;
            let value = evaluation
                .with_context(|| format!("{expression} hung"))?
                .unwrap_or_default();
            if !matches!(value, Value::Null | Value::Bool(false)) && value != 0 && value != "" {
                return Ok(value);
            }

            let progress = self.evaluate(TOTAL_PROGRESS).await.unwrap_or_default();
            if let Some(progress) = progress.as_f64()
                && progress > max_progress
            {
                max_progress = progress;
                deadline = Instant::now() + TIMEOUT;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }

        let text = self.evaluate("document.body.innerText").await?;
        bail!(
            "{expression} never became true; problems: {:?}; page text: {text}",
            self.problems
        )
    }

    pub(crate) async fn press(&mut self, key: &str) -> Result<()> {
        // Dialogs and forms need the key's code.
        let (text, code) = match key {
            "Enter" => ("\r", 13),
            "Tab" => ("", 9),
            "Escape" => ("", 27),
            _ => (if key.len() == 1 { key } else { "" }, 0),
        };
        for kind in ["keyDown", "keyUp"] {
            let event = json!({ "type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code });
            self.call("Input.dispatchKeyEvent", event).await?;
        }
        Ok(())
    }

    /// Types text one key at a time.
    pub(crate) async fn type_text(&mut self, text: &str) -> Result<()> {
        for letter in text.chars() {
            self.press(&letter.to_string()).await?;
        }
        Ok(())
    }

    /// Drags the mouse between two points, given as fractions of an element's width and height.
    pub(crate) async fn drag(&mut self, selector: &str, from: [f64; 2], to: [f64; 2]) -> Result<()> {
        let rectangle = format!("document.querySelector('{selector}').getBoundingClientRect().toJSON()");
        let rectangle = self.evaluate(&rectangle).await?;
        let dimension = |name: &str| rectangle[name].as_f64().unwrap_or_default();
        let point = |[x, y]: [f64; 2]| {
            (
                dimension("x") + dimension("width") * x,
                dimension("y") + dimension("height") * y,
            )
        };
        for (kind, position) in [("mousePressed", from), ("mouseMoved", to), ("mouseReleased", to)] {
            let (x, y) = point(position);
            let event = json!({ "type": kind, "x": x, "y": y, "button": "left", "buttons": 1, "clickCount": 1 });
            self.call("Input.dispatchMouseEvent", event).await?;
        }
        Ok(())
    }
}
