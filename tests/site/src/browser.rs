//! Drives one tab of a headless Chromium with the DevTools protocol. The messages pass through
//! pipes, so the browser opens no port, and it resolves no host name.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::snapshot::{STYLES, Snapshot};

const MESSAGE_TIMEOUT: Duration = Duration::from_secs(120);
const WINDOW_HEIGHT: u32 = 900;
/// A screenshot of a longer page shows only its beginning.
const MAX_SCREENSHOT_HEIGHT: f64 = 10_000.0;

/// mdBook decides while a page loads whether the sidebar is open. To load each page only once, this
/// script repeats that decision, and ends the sidebar's animation. It returns the window's width.
const AFTER_RESIZE: &str = "
    document.getElementById('mdbook-sidebar-toggle-anchor').checked = innerWidth >= 1080;
    document.getAnimations().forEach((animation) => animation.finish());
    document.fonts.ready.then(() => innerWidth)";

/// Chromium reads requests from the file descriptor 3, and writes responses to 4.
const LAUNCHER: &str =
    r#"exec "${CHROMIUM:-chromium-headless-shell}" "$@" 3<&0 4>&1 </dev/null >&2"#;
const FLAGS: [&str; 11] = [
    "--headless",
    "--remote-debugging-pipe",
    "--hide-scrollbars",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND",
    // Chromium would otherwise set up the renderer anew for each page.
    "--disable-features=RenderDocument,BackForwardCache,ProactivelySwapBrowsingInstance",
];

/// A browser that only lays pages out needs half the time, but cannot take screenshots.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Rendering {
    LayoutOnly,
    Painted,
}

pub(crate) struct Browser {
    process: Child,
    requests: ChildStdin,
    messages: Receiver<Vec<u8>>,
    last_id: u64,
    /// The session of the tab, once it is open.
    session: Option<Value>,
    is_loaded: bool,
    _profile: TempDir,
}

impl Browser {
    /// Starts a browser with an empty profile, and opens a tab.
    pub(crate) fn start(rendering: Rendering) -> Result<Self> {
        let profile = tempfile::tempdir()?;
        let mut command = Command::new("sh");
        command.args(["-c", LAUNCHER, "sh"]).args(FLAGS);
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        // Chromium refuses to start its sandbox as root.
        if fs::metadata(profile.path())?.uid() == 0 {
            command.arg("--no-sandbox");
        }
        if rendering == Rendering::LayoutOnly {
            command.arg("--enable-begin-frame-control");
        }
        // A working browser also logs errors, such as a missing D-Bus.
        let log = profile.path().join("stderr");
        command.stderr(fs::File::create(&log)?);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn()?;

        let requests = process.stdin.take().context("no pipe to Chromium")?;
        let responses = process.stdout.take().context("no pipe from Chromium")?;
        let (sender, messages) = mpsc::channel();
        thread::spawn(move || {
            let mut messages = BufReader::new(responses).split(0).map_while(Result::ok);
            messages.try_for_each(|message| sender.send(message))
        });

        let mut browser = Self {
            process,
            requests,
            messages,
            last_id: 0,
            session: None,
            is_loaded: false,
            _profile: profile,
        };
        browser.open_tab().with_context(|| {
            let log = fs::read_to_string(log).unwrap_or_default();
            format!("Chromium does not start:\n{log}")
        })?;
        Ok(browser)
    }

    fn open_tab(&mut self) -> Result<()> {
        let tab = self.call("Target.createTarget", json!({"url": "about:blank"}))?;
        let target = json!({"targetId": tab["targetId"], "flatten": true});
        self.session = Some(self.call("Target.attachToTarget", target)?["sessionId"].take());

        self.call("Page.enable", json!({}))?;
        Ok(())
    }

    /// Opens a file, and waits until its scripts have run.
    pub(crate) fn open(&mut self, file: &Path) -> Result<()> {
        self.is_loaded = false;
        let url = format!("file://{}", file.display());
        let navigation = self.call("Page.navigate", json!({"url": url}))?;
        if let Some(error) = navigation.get("errorText") {
            bail!("failed to open {url}: {error}");
        }
        while !self.is_loaded {
            self.receive()?;
        }
        Ok(())
    }

    /// Returns the layout of the open page in a window of this width, once its fonts have loaded.
    pub(crate) fn lay_out(&mut self, width: u32) -> Result<Snapshot> {
        let screen = json!({
            "width": width, "height": WINDOW_HEIGHT, "deviceScaleFactor": 1, "mobile": false,
        });
        self.call("Emulation.setDeviceMetricsOverride", screen)?;

        let script = json!({"expression": AFTER_RESIZE, "awaitPromise": true});
        let result = self.call("Runtime.evaluate", script)?;
        let is_resized = result["result"]["value"] == width;
        ensure!(is_resized, "the page is not {width} px wide: {result}");

        let styles = json!({"computedStyles": STYLES});
        let snapshot = self.call("DOMSnapshot.captureSnapshot", styles)?;
        Ok(serde_json::from_value(snapshot)?)
    }

    /// Returns a PNG of the open page.
    pub(crate) fn take_screenshot(&mut self) -> Result<Vec<u8>> {
        let size = self.call("Page.getLayoutMetrics", json!({}))?["cssContentSize"].take();
        let height = size["height"].as_f64().context("the page has no height")?;
        let clip = json!({
            "x": 0, "y": 0, "width": size["width"], "height": height.min(MAX_SCREENSHOT_HEIGHT),
            "scale": 1,
        });

        let options = json!({"clip": clip, "captureBeyondViewport": true});
        let screenshot = self.call("Page.captureScreenshot", options)?;
        let encoded = screenshot["data"].as_str().context("no screenshot")?;
        Ok(BASE64_STANDARD.decode(encoded)?)
    }

    /// Sends a request, and returns its result.
    fn call(&mut self, method: &str, parameters: Value) -> Result<Value> {
        self.last_id += 1;
        let mut request = json!({"id": self.last_id, "method": method, "params": parameters});
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }
        self.requests.write_all(format!("{request}\0").as_bytes())?;

        loop {
            let mut message = self.receive()?;
            if message["id"] != self.last_id {
                continue;
            }
            if let Some(error) = message.get("error") {
                bail!("{method} failed: {error}");
            }
            return Ok(message["result"].take());
        }
    }

    /// Returns the next response or event.
    fn receive(&mut self) -> Result<Value> {
        let bytes = self.messages.recv_timeout(MESSAGE_TIMEOUT);
        let message: Value = serde_json::from_slice(&bytes.context("Chromium does not respond")?)?;
        if message["method"] == "Page.loadEventFired" {
            self.is_loaded = true;
        }
        Ok(message)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // After a kill, the browser's other processes could still write to the profile.
        self.session = None;
        if self.call("Browser.close", json!({})).is_err() {
            let _ = self.process.kill();
        }
        let _ = self.process.wait();
    }
}
