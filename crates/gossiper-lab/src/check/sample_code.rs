//! Shows the code behind a failed sample. A sample runs in a plain process, so its input is played once
//! more, to an observed node in virtual time.

use std::time::Duration;

use super::Timekeeper;
use super::listing::Listing;
use super::report::Failure;
use crate::testbed::observations::Digest;
use crate::testbed::{Error, Host, Program};

/// The node's time for each line. It covers the node's start, and no usual timer fires in it.
const PAUSE: Duration = Duration::from_millis(25);

/// Adds the lines that have handled the request whose answer is wrong or missing.
pub(super) fn add(nodes: &Timekeeper, failure: &mut Failure) {
    let Some(complaint) = failure.complaint.as_ref().filter(|_| failure.traceback.is_none()) else {
        return;
    };
    let is_missing = complaint.answer.is_none();
    failure.code = match nodes.observed().map(|it| observe(it, &failure.sent, is_missing)) {
        Some(Ok(lines)) => lines,
        Some(Err(Error::Escaped(why))) if is_missing && why.is_busy() => {
            vec![format!("When the node gets this input, {why}.")]
        }
        _ => Vec::new(),
    };
}

fn observe(program: Program, sent: &[Vec<u8>], is_missing: bool) -> Result<Vec<String>, Error> {
    let mut host = Host::new(program.without_forks(), 1, 0)?;
    host.start(0, None)?;
    for line in sent {
        host.write(0, line);
        let end = host.now() + PAUSE;
        while host.now() < end {
            host.wait(end)?;
            while host.take().is_some() {}
        }
    }
    let seen = &*host.observations(0);
    let listing = Listing { node: "the node".to_owned(), seen };
    let mut lines = Vec::new();
    // A node that is stuck hasn't read the last lines.
    if let Some(span) = sent.iter().rev().find_map(|it| seen.span(seen.handling(Digest::of(it))?)) {
        let kind = span.kind.as_deref().unwrap_or_default();
        lines.push(format!("The node ran these lines for the `{kind}`:"));
        lines.extend(listing.lines(span, None));
    }
    if is_missing {
        lines.extend(listing.threads());
    }
    Ok(lines)
}
