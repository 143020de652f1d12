//! Chooses the nodes' clock, and falls back on real time.
//!
//! A Python program runs in virtual time that keeps pace with real time, so that `freeze` can stop it.

use gossiper_lab::testbed::{Clock, Error, Host, Program};

use super::transcript::Transcript;
use super::{Session, Shared};
use crate::exit::{Failure, crash};
use crate::flags::note;
use crate::play::PlayArgs;

/// A host for the nodes. If they run in real time, the text says why, after "because". `saved` is
/// the clock of the opened recording.
pub(super) fn host(
    args: &PlayArgs,
    command: &[String],
    saved: Option<Clock>,
) -> Result<(Host, Option<String>), Failure> {
    let real = Program::new(command.to_vec()).with_races(args.clock.races);
    let (program, why_real) = match real.with_clock(Clock::Paced) {
        _ if args.clock.real_time => (real, Some("of --real-time".into())),
        Ok(_) if saved == Some(Clock::Real) && !args.clock.is_virtual() => {
            (real, Some("the recorded run did".into()))
        }
        Ok(paced) => (paced, None),
        Err(why) if args.clock.is_virtual() => {
            return Err(args.clock.failure(&crate::program::shown(command), why.into()));
        }
        Err(why) => (real, Some(why.to_string())),
    };
    // Without --seed, a program's random choices differ in each session, as they do in real time.
    let seed = args.seed.map_or_else(getrandom::u64, Ok).map_err(crash)?;
    Ok((Host::new(program, args.nodes.names().len(), seed).map_err(crash)?, why_real))
}

impl Session<'_> {
    /// Starts again in real time if a node has escaped from virtual time. A script starts again too,
    /// so that it has the result that it has in real time.
    pub(super) fn fall_back(&mut self, error: Error) -> Result<(), Failure> {
        let (args, command) = (self.args, self.cluster.config().command.clone());
        let name = crate::program::shown(&command);
        let why = match error {
            Error::Escaped(why) if !args.clock.is_virtual() => why,
            error => return Err(args.clock.failure(&name, error)),
        };
        self.why_real = Some(why.to_string());
        self.cluster.set_command(command);
        self.experiment.0.clear();
        let text = format!("{name} runs in real time, because {why}");
        if self.is_script && self.lines_taken > 0 {
            note(&format!("{text}; the script starts again"));
            (self.lines_taken, self.is_tracing) = (0, false);
            self.cluster.set_latency(args.latency);
            Shared::lock(&self.shared).transcript = Transcript::new(args);
            return self.restart(args.nodes, args.topology.clone()).map(drop).map_err(crash);
        }
        let restarted = self.restart(self.names.range(), self.shape.clone()).map_err(crash)?;
        match (self.is_new, self.is_script) {
            (true, true) => note(&text),
            (true, false) => self.say(&text),
            (false, _) => {
                self.write_down("restart");
                self.say(&format!("{text}; {restarted}"));
            }
        }
        Ok(())
    }

    pub(super) fn freeze(&mut self) -> Result<String, String> {
        if let Some(why) = &self.why_real {
            return Err(format!(
                "the nodes' timers can't be stopped: the program runs in real time, because {why}. \
                 To stop only the messages, use: hold"
            ));
        }
        self.cluster.freeze();
        Ok("messages stop in flight until step, drop, or release\n\
            the nodes' timers stand still until release"
            .into())
    }
}
