//! Parses the values of flags, and words their errors. The commands of `gossiper` use these functions, too.

use std::io::{Write as _, stderr};
use std::process::ExitCode;
use std::time::Duration;

/// Shown below the help of commands with short times.
pub const TIMES: &str = "A TIME has a unit, as in 100ms, 2s, or 1m.";

/// Tells the user something that isn't an error.
pub fn note(text: &str) {
    // If stderr is closed, there is nothing left to do.
    let _ = writeln!(stderr(), "note: {text}");
}

/// Prints the help or the error that has ended the parsing, and returns the exit code.
pub fn explain(error: &clap::Error) -> ExitCode {
    // If stdout or stderr is closed, there is nothing left to do.
    let _ = print_error(error);
    if error.use_stderr() { crate::BAD_ARGUMENTS.into() } else { ExitCode::SUCCESS }
}

/// Prints clap's error or help. The standard library's words about a number don't say what to write
/// instead, so this replaces them, whichever flag takes the number.
fn print_error(error: &clap::Error) -> std::io::Result<()> {
    use std::num::{IntErrorKind, ParseFloatError, ParseIntError};

    let Some(cause) = std::error::Error::source(error) else { return error.print() };
    let advice = match cause.downcast_ref::<ParseIntError>().map(ParseIntError::kind) {
        Some(IntErrorKind::PosOverflow) => "the number is too large",
        Some(IntErrorKind::Zero) => "write a whole number from 1 on",
        Some(_) => "write a whole number, such as 3",
        None if cause.is::<ParseFloatError>() => "write a number, such as 0.5",
        None => return error.print(),
    };
    let text = error.render().ansi().to_string().replace(&cause.to_string(), advice);
    anstream::stderr().write_all(text.as_bytes())
}

/// Parses a whole number from 1 on.
pub fn positive(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("it must be at least 1".into()),
        Ok(number) => Ok(number),
        Err(_) => Err("it must be a whole number from 1 on, such as 2".into()),
    }
}

/// Parses a time with a unit, or 0.
pub fn duration_or_zero(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    humantime::parse_duration(text)
        .map_err(|_| "write a time with its unit, such as 100ms, or 0s for none".into())
}

/// Parses a time with a unit, of at least a millisecond.
pub fn duration(text: &str) -> Result<Duration, String> {
    // The parser's own error would suggest "0sec or 0ms" for 0.5, and both are too short.
    let duration = humantime::parse_duration(text)
        .map_err(|_| "write a time with its unit, such as 500ms, 2s, or 1m")?;
    if duration < Duration::from_millis(1) {
        return Err("it must be at least 1ms".into());
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_at_least_a_millisecond_and_fanouts_at_least_one() {
        assert_eq!(duration("1m 30s"), Ok(Duration::from_secs(90)));
        assert!(duration("999us").is_err() && duration("0s").is_err() && duration("5").is_err());
        assert_eq!(positive("3"), Ok(3));
        assert!(positive("0").is_err() && positive("-1").is_err() && positive("x").is_err());
    }

    #[test]
    fn a_time_without_a_unit_is_shown_only_valid_times() {
        assert_eq!(
            duration("0.5").unwrap_err(),
            "write a time with its unit, such as 500ms, 2s, or 1m"
        );
        assert!(duration_or_zero("0.5").unwrap_err().starts_with("write a time with its unit"));
    }
}
