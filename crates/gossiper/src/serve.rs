//! `gossiper serve`: the reports of all runs in a browser.

use std::fmt::{Display, Write as _};
use std::fs::{self, File};
use std::io::{Write as _, stderr, stdout};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Component, MAIN_SEPARATOR, Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use clap::Args;
use serde::Deserialize;

use crate::exit::{self, Failure};
use crate::http::{self, Answer, Request, TEXT};

const HTML: &str = "text/html; charset=utf-8";

/// Show the reports of your runs in a browser
///
/// Lists the runs of `gossiper test` in the folder `store`, with their verdicts,
/// the newest first. Only this machine can open the address.
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, after_long_help = exit::CODES)]
pub(crate) struct ServeArgs {
    /// The folder with the runs
    #[arg(value_name = "DIR", default_value = "store")]
    store: PathBuf,

    /// The port on 127.0.0.1; 0 takes any free one
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    port: u16,

    /// Open the list in your browser
    #[arg(long)]
    open: bool,
}

pub(crate) fn run(args: &ServeArgs) -> ExitCode {
    exit::with(serve(args))
}

/// Answers requests until the process ends.
fn serve(args: &ServeArgs) -> Result<u8, Failure> {
    let shown = args.store.display();
    let store = args.store.canonicalize().map_err(|error| {
        exit::bad(format!(
            "cannot open the folder {shown}: {error}. `gossiper test` creates `store` where it runs"
        ))
    })?;
    let server = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port)).map_err(|error| {
        let port = args.port;
        exit::bad(format!("cannot listen on port {port}: {error}. Choose another one with --port"))
    })?;
    let address = format!("http://{}/", server.local_addr().map_err(exit::crash)?);
    let _ = writeln!(stdout(), "The runs in {shown} are at {address}\nCtrl-C stops the server.");
    if args.open {
        open(&address);
    }
    http::serve(&server, &[], move |request| answer(request, &store));
    Err(exit::crash("the server has stopped"))
}

fn open(address: &str) {
    let opener = gossiper_lab::testbed::os::BROWSER_OPENER;
    let command =
        Command::new(opener).arg(address).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    if let Err(error) = command {
        let _ = writeln!(stderr(), "cannot open a browser with {opener}: {error}");
    }
}

fn answer(request: &Request, store: &Path) -> Answer {
    if !matches!(&*request.method, "GET" | "HEAD") {
        return Answer::new(405, TEXT, "only GET");
    }
    match find(store, &request.url) {
        Some(path) if path == store => page("Runs", &runs(store)),
        Some(path) if path.is_dir() => page("Files", &files(store, &path)),
        Some(path) => File::open(&path)
            .and_then(|file| Answer::file(content_type(&path), file))
            .unwrap_or_else(|error| Answer::new(403, TEXT, error.to_string())),
        None => Answer::new(404, TEXT, "no such file"),
    }
}

/// The file or folder of a URL, if it is in the store.
fn find(store: &Path, url: &str) -> Option<PathBuf> {
    let path = url.split('?').next()?.trim_start_matches('/');
    // On Windows, a path may name another machine, which resolving it would contact.
    if matches!(Path::new(path).components().next(), Some(Component::Prefix(_))) {
        return None;
    }
    // This resolves `..` and links, so no path leads out of the store.
    let path = store.join(path).canonicalize().ok()?;
    path.starts_with(store).then_some(path)
}

fn content_type(path: &Path) -> &'static str {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("html") => HTML,
        Some("json") => "application/json",
        _ => TEXT,
    }
}

/// The colors are those of the reports.
const STYLE: &str = "\
    :root{color-scheme:light dark;--good:light-dark(#00664a,#4dd6a8);--bad:light-dark(#b03a00,#ff925c)}\
    body{font:16px/1.5 system-ui,sans-serif;max-width:60rem;margin:2rem auto;padding:0 1rem}\
    body{background:light-dark(#f5f6f2,#0c0f13);color:light-dark(#1a1c20,#e6e9ee)}\
    a{color:light-dark(#005b9f,#6bb6ee)}table{border-collapse:collapse;width:100%}\
    td,th{text-align:left;padding:.5rem .75rem .5rem 0;overflow-wrap:anywhere}\
    tr{border-bottom:1px solid light-dark(#dcded8,#2a2f38)}td:first-child{font-weight:650}td:first-child,td:last-child{white-space:nowrap}\
    .passed,.valid{color:var(--good)}.not,.invalid{color:var(--bad)}\
    @media(max-width:40rem){th{display:none}td{padding:0}td:nth-child(2n){text-align:right}\
    tr:has(td){display:grid;grid-template-columns:auto 1fr;gap:.2rem 1rem;padding:.6rem 0}}";

fn page(title: &str, content: &str) -> Answer {
    let html = format!(
        "<!doctype html><html lang=en><meta charset=utf-8>\
         <meta name=viewport content=\"width=device-width\"><title>{title} · gossiper</title>\
         <style>{STYLE}</style><h1>{title}</h1>{content}</html>"
    );
    Answer::new(200, HTML, html)
}

/// The parts of `results.json` that the list needs.
#[derive(Deserialize)]
struct Results {
    valid: Option<bool>,
    challenge: Option<Challenge>,
    plan: Plan,
    host: Host,
}

#[derive(Deserialize)]
struct Host {
    started: String,
}

#[derive(Deserialize)]
struct Plan {
    program: String,
}

#[derive(Deserialize)]
struct Challenge {
    name: String,
    limits: Vec<Limit>,
    deviations: Vec<String>,
}

#[derive(Deserialize)]
struct Limit {
    passed: bool,
}

impl Results {
    /// Whether the challenge is passed, or whether the run is valid; and the name of the challenge.
    fn verdict(&self) -> (&'static str, &str) {
        let challenge = self.challenge.as_ref().filter(|challenge| challenge.deviations.is_empty());
        let verdict = match (self.valid, challenge) {
            (None, _) => "unknown",
            (Some(true), None) => "valid",
            (Some(false), None) => "invalid",
            (Some(true), Some(challenge)) if challenge.limits.iter().all(|limit| limit.passed) => {
                "passed"
            }
            _ => "not passed",
        };
        (verdict, challenge.map_or("", |challenge| &challenge.name))
    }
}

/// All runs as a table, the newest first.
fn runs(store: &Path) -> String {
    let mut runs: Vec<PathBuf> = folders(store).iter().flat_map(|path| folders(path)).collect();
    // The store also has the folders of `gossiper grade`, and those of Maelstrom.
    runs.retain(|run| ["net.jsonl", "results.json"].iter().any(|file| run.join(file).exists()));
    // Names start with the time.
    runs.sort_by(|a, b| b.file_name().cmp(&a.file_name()));
    if runs.is_empty() {
        return "<p>There are no runs yet. <code>gossiper test</code> adds one.</p>".into();
    }
    let mut table = String::from("<table><tr><th>Verdict<th>Program<th>Started (UTC)<th>");
    for run in runs {
        let results = fs::read(run.join("results.json")).ok();
        let results = results.and_then(|text| serde_json::from_slice::<Results>(&text).ok());
        let name = relative(store, &run);
        let (program, started, (verdict, challenge)) = match &results {
            Some(all) => (&*all.plan.program, &*all.host.started, all.verdict()),
            None => ("", &*name, ("not finished", "")),
        };
        let page = if run.join("report.html").exists() { "/report.html" } else { "" };
        let _ = write!(
            table,
            "<tr><td><a class=\"{verdict}\" href=\"/{name}{page}\">{challenge} {verdict}</a><td>{}<td>{}\
             <td><a href=\"/{name}\">files</a>",
            escape(program),
            escape(&started.replace(['T', 'Z'], " ")),
        );
    }
    table + "</table>"
}

/// The folders in a folder. Without links, so that `latest` doesn't repeat a run.
fn folders(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.map(|entry| entry.path()).collect()
}

fn files(store: &Path, folder: &Path) -> String {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    let link = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        format!("<li><a href=\"/{}\">{}</a>", relative(store, path), escape(&name))
    };
    let links: String = paths.iter().map(link).collect();
    format!("<p><a href=\"/\">All runs</a><p>{}<ul>{links}</ul>", relative(store, folder))
}

/// A path for URLs and texts.
fn relative(store: &Path, path: &Path) -> String {
    escape(&path.strip_prefix(store).unwrap_or(path).to_string_lossy().replace(MAIN_SEPARATOR, "/"))
}

fn escape(text: &(impl Display + ?Sized)) -> String {
    let text = text.to_string();
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
