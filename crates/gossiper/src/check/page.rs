//! The check of one task in the static page. Its results go to the worker as data, in the forms that
//! `site/src/protocol.d.ts` describes.

use std::io::sink;
use std::path::PathBuf;

use gossiper_lab::check::results::{News, Phase};
use gossiper_lab::check::{Options, Program, Scope, Search, Task, Verdict, run_tasks};
use gossiper_lab::testbed::os::worker::call;
use gossiper_lab::testbed::{Error, Escape};
use serde_json::{Value, json};

use super::{CheckArgs, FAILURES, PUBLISHED, built_in, criteria, load};
use crate::exit::{Failure, bad, crash};
use crate::{play, program};

pub(crate) fn run(args: &CheckArgs) -> Result<u8, Failure> {
    let task = Task::from(args.task.ok_or_else(|| bad("name a task"))?);
    let program = Program::foreign(program::startable(args.program.clone()).map_err(bad)?);
    let (files, published) =
        (built_in(args, &program).map_err(bad)?, load(&PUBLISHED).map_err(bad)?);
    let (mut scope, folder) = (Scope::default(), PathBuf::from_iter(FAILURES));
    scope.task = Some(task);
    let options = Options { quick: true, ..Options::default() };
    let search = Search {
        seed: args.search.seed,
        timing: args.search.clock.timing(),
        published: Some(&published.cases),
        folder: Some(&folder),
        listener: &on_news,
        ..Search::default()
    };
    tell(json!({ "kind": "criteria", "criteria": criteria(task).map_err(bad)? }));
    let ending = match run_tasks(&files, &program, &options, scope, search, &mut sink()) {
        Ok(results) => {
            if let Some(file) = results.rulings.iter().find_map(|it| it.saved.as_deref()) {
                let (json, loses_gossip) = (play::page::recording(file)?, task.loses_gossip());
                tell(json!({ "kind": "recording", "json": json, "loses_gossip": loses_gossip }));
            }
            match results.verdict() {
                Verdict::Pass => json!({ "kind": "pass" }),
                Verdict::Fail => json!({ "kind": "fail" }),
                Verdict::Unknown if !results.unknown.is_empty() => {
                    json!({ "kind": "not_started", "unknown": results.unknown })
                }
                Verdict::Unknown => json!({ "kind": "undecided", "reason": results.skipped }),
            }
        }
        Err(Error::Escaped(why)) => escaped(&why),
        Err(error) => return Err(crash(error)),
    };
    call::<()>(("end", ending));
    Ok(0)
}

/// The ending of a job whose program can't run in virtual time.
pub(crate) fn escaped(why: &Escape) -> Value {
    match why.is_busy() {
        true => json!({ "kind": "endless", "reason": why.to_string(), "line": why.line() }),
        false => json!({ "kind": "refused", "reason": why.to_string() }),
    }
}

fn on_news(news: News<'_>) {
    tell(match news {
        News::Ruling(ruling, diagnostic) => {
            let mut ruling = json!(ruling);
            ruling["diagnostic"] = json!(diagnostic);
            json!({ "kind": "ruling", "ruling": ruling })
        }
        News::Preview(id, status) => json!({ "kind": "preview", "id": id, "status": status }),
        News::Phase(phase) => {
            let (phase, counts) = match phase {
                Phase::Samples => ("samples", None),
                Phase::Probing => ("probing", None),
                Phase::Playing(played, total) => ("playing", Some((played, total))),
                Phase::Confirming => ("confirming", None),
                Phase::Shrinking => ("shrinking", None),
                _ => return,
            };
            let (played, total) = counts.unzip();
            json!({ "kind": "progress", "phase": phase, "played": played, "total": total })
        }
        News::Searched(extent) => {
            let mut news = json!(extent);
            news["kind"] = "searched".into();
            news
        }
        News::Crash(diagnostic) => json!({ "kind": "crash", "diagnostic": diagnostic }),
    });
}

fn tell(news: Value) {
    call(("news", news))
}
