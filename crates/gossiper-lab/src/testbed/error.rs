//! Why a run can't take place.

use std::path::{Component, Path, PathBuf};
use std::{fmt, fs, io};

use super::observations::SourceLine;

/// A folder is searched for programs down to this depth, which reaches `broadcast/3a/main.py`.
const DEPTH_MAX: usize = 2;
/// Gossip Glomers has 14 challenges.
const LISTED_MAX: usize = 16;

/// Why a run can't take place.
#[derive(Debug)]
pub enum Error {
    /// The program can't be started.
    Start {
        /// The program.
        program: String,
        /// The reason.
        error: io::Error,
    },
    /// The system doesn't allow enough open files.
    TooManyNodes {
        /// Files needed.
        needed: u64,
        /// Files allowed.
        allowed: u64,
    },
    /// The system refused something else.
    System {
        /// The operation that failed.
        what: &'static str,
        /// The reason.
        error: io::Error,
    },
    /// A node has left virtual time. The run is void, and can be repeated in real time.
    Escaped(Escape),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start { program, .. } if Path::new(program).is_dir() => {
                write!(f, "cannot start the node program {program}, because it is a folder. ")?;
                match &programs_below(Path::new(program), DEPTH_MAX)[..] {
                    [] => f.write_str("Name the program in it"),
                    all => {
                        let names = all
                            .iter()
                            .take(LISTED_MAX)
                            .map(|path| super::os::quote(&path.to_string_lossy()));
                        let more = if all.len() > LISTED_MAX { ", …" } else { "" };
                        write!(
                            f,
                            "Name one of its programs: {}{more}",
                            names.collect::<Vec<_>>().join(", ")
                        )
                    }
                }
            }
            Self::Start { program, error } => {
                write!(f, "cannot start the node program {program}: {error}")?;
                if let Some((saved, meant)) = as_text_file(program) {
                    return write!(f, ". Its editor has saved it as {saved}. Rename it to {meant}");
                }
                if let Some(remedy) = super::remedy(Path::new(program)) {
                    return write!(f, ". {remedy}");
                }
                match error.kind() {
                    // The error of a flawed script has its own advice.
                    io::ErrorKind::Other => Ok(()),
                    io::ErrorKind::NotFound if !Path::new(program).exists() => {
                        f.write_str(". Check the path, and whether the program is built")
                    }
                    _ => super::os::start_advice(program, error)
                        .map_or(Ok(()), |advice| write!(f, ". {advice}")),
                }
            }
            Self::TooManyNodes { needed, allowed } => write!(
                f,
                "so many nodes need {needed} open files, and the system allows {allowed}. Raise \
                 the hard limit (ulimit -Hn), or take fewer nodes"
            ),
            Self::System { what, error } => write!(f, "cannot {what}: {error}"),
            Self::Escaped(why) => write!(f, "cannot use virtual time: {why}"),
        }
    }
}

/// The Go modules, Cargo packages, and files such as `main.py` in a folder, and down to `depth` folders below it.
fn programs_below(folder: &Path, depth: usize) -> Vec<PathBuf> {
    // Without its `.` parts, a path reads as a user would type it.
    let typed =
        |path: PathBuf| path.components().filter(|part| *part != Component::CurDir).collect();
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let visible = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    let mut paths: Vec<PathBuf> = visible.map(|entry| typed(entry.path())).collect();
    paths.sort();
    let programs = paths.into_iter().flat_map(|path| {
        let is_package =
            ["go.mod", "Cargo.toml"].iter().any(|manifest| path.join(manifest).is_file());
        if is_package || path.is_file() && path.file_stem().is_some_and(|stem| stem == "main") {
            vec![path]
        } else if depth > 0 {
            programs_below(&path, depth - 1)
        } else {
            Vec::new()
        }
    });
    programs.collect()
}

/// If the program's file has a name such as `main.py.txt`, returns that name and `main.py`. Notepad adds this
/// extension, and Explorer hides it.
fn as_text_file(program: &str) -> Option<(String, &str)> {
    let meant = program.strip_suffix(".txt").unwrap_or(program);
    let (saved, file) = (format!("{meant}.txt"), Path::new(meant));
    let is_misnamed = file.extension().is_some() && !file.exists() && Path::new(&saved).is_file();
    is_misnamed.then_some((saved, meant))
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Start { error, .. } | Self::System { error, .. } => Some(error),
            Self::TooManyNodes { .. } | Self::Escaped(_) => None,
        }
    }
}

/// Creates an error about a failed operation.
pub(crate) fn system(what: &'static str) -> impl Fn(io::Error) -> Error {
    move |error| Error::System { what, error }
}

/// Why a program can't run in virtual time. It is shown as a clause: "it uses a socket". An escape
/// says nothing about whether the program is right.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Escape {
    predicate: String,
    is_busy: bool,
    line: Option<Box<SourceLine>>,
}

impl Escape {
    pub(super) fn new(predicate: impl Into<String>) -> Self {
        Self { predicate: predicate.into(), is_busy: false, line: None }
    }

    /// The program has run without waiting.
    pub(super) fn busy(predicate: impl Into<String>) -> Self {
        Self { is_busy: true, ..Self::new(predicate) }
    }

    pub(super) fn at(self, line: Option<Box<SourceLine>>) -> Self {
        Self { line, ..self }
    }

    /// The first line of the busy loop, if an observed run has found it.
    pub(crate) fn source_line(&self) -> Option<&SourceLine> {
        self.line.as_deref()
    }

    /// The number of the busy loop's first line, if an observed run has found that line.
    pub fn line(&self) -> Option<u32> {
        self.source_line().map(|it| it.number)
    }

    /// The program is in another language, so its author doesn't expect virtual time.
    pub(crate) fn foreign() -> Self {
        Self::new("isn't a Python file")
    }

    /// Whether the program has run without waiting. An observed run then names the line of the loop.
    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Two runs with the same seed have differed.
    pub fn differs() -> Self {
        Self::new(
            "behaves differently in two runs with the same seed, perhaps because of a file, a \
             process id, or the order of a set of objects",
        )
    }
}

impl fmt::Display for Escape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it {}", self.predicate)
    }
}

impl From<Escape> for Error {
    fn from(escape: Escape) -> Self {
        Self::Escaped(escape)
    }
}
