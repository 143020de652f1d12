//! Starts a source file as its editor has saved it, by the language that its extension names.
//!
//! A file that the system can start is left to the system, so its `#!` line still chooses the interpreter.

use std::env;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use super::{build, own_command};

pub(super) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// Linux reads this many bytes of a script's first line.
const HEAD_BYTES: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Language {
    Python,
    JavaScript,
    Ruby,
    Go,
    Java,
}

impl Language {
    pub(crate) fn of(file: &Path) -> Option<Self> {
        Some(match file.extension()?.to_ascii_lowercase().to_str()? {
            "py" => Self::Python,
            "js" | "mjs" | "cjs" => Self::JavaScript,
            "rb" => Self::Ruby,
            "go" => Self::Go,
            "java" => Self::Java,
            _ => return None,
        })
    }

    /// The name under which the interpreter or the compiler is installed. The error says what to install.
    pub(super) fn tool(self, file: &Path) -> Result<&'static str, String> {
        let (names, package): (&[&str], _) = match self {
            Self::Python => (&["python3", "python"], "Python 3"),
            Self::JavaScript => (&["node", "nodejs"], "Node.js"),
            Self::Ruby => (&["ruby"], "Ruby"),
            Self::Go => (&["go"], "Go"),
            Self::Java => (&["javac"], "a JDK"),
        };
        names.iter().copied().find(|name| is_installed(name)).ok_or_else(|| {
            format!(
                "{} needs `{}`, which isn't in PATH. Install {package}, or name the whole command that starts the node",
                file.display(),
                names[0]
            )
        })
    }
}

/// The words that must stand before a file to start it, if it needs any. Compiles the file if necessary.
pub(super) fn launcher(file: &Path) -> Result<Option<Vec<String>>, String> {
    let Some(language) = Language::of(file).filter(|_| file.is_file()) else { return Ok(None) };
    let mut head = Vec::new();
    let is_read =
        File::open(file).and_then(|it| it.take(HEAD_BYTES).read_to_end(&mut head)).is_ok();
    // A binary starts as it is. For UTF-16, and for a file that can't be read, the start has the better error.
    if !is_read || head.contains(&0) || is_executable(file) && has_interpreter(&head) {
        return Ok(None);
    }
    let tool = language.tool(file)?;
    let needs_build = match language {
        Language::Go | Language::Java => true,
        // Node.js refuses a `#!` line after a byte order mark.
        Language::JavaScript => {
            head.strip_prefix(BYTE_ORDER_MARK).is_some_and(|it| it.starts_with(b"#!"))
        }
        Language::Python | Language::Ruby => false,
    };
    if !needs_build {
        return Ok(Some([vec![tool.to_owned()], flags(&head, tool)].concat()));
    }
    // A file that it imports may have changed.
    build::command(file, true)?;
    own_command("run").map(Some)
}

/// The flags that a `#!` line gives to this tool, such as `-u` in `#!/usr/bin/python3 -u`.
fn flags(head: &[u8], tool: &str) -> Vec<String> {
    let head = String::from_utf8_lossy(head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(head));
    let line =
        head.split(['\r', '\n']).next().filter(|it| it.starts_with("#!")).unwrap_or_default();
    let words = line.split_whitespace().skip_while(|it| !it.contains(tool.trim_end_matches('3')));
    let flags: Vec<String> = words.skip(1).map(str::to_owned).collect();
    if flags.first().is_some_and(|it| it.starts_with('-')) { flags } else { Vec::new() }
}

/// Whether a script begins with a `#!` line that works on this machine.
fn has_interpreter(head: &[u8]) -> bool {
    let head = String::from_utf8_lossy(head);
    let line = head.split('\n').next().and_then(|line| line.strip_prefix("#!"));
    let Some(line) = line.filter(|line| !line.contains(['\r', '\u{a0}'])) else { return false };
    let line = line.trim();
    let (interpreter, argument) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    // Linux gives `env` the rest of the line as one name, unless that begins with an option.
    let argument = argument.trim();
    let name = if cfg!(target_os = "linux") {
        argument
    } else {
        argument.split(' ').next().unwrap_or_default()
    };
    is_executable(Path::new(interpreter))
        && (!interpreter.ends_with("/env")
            || name.starts_with('-')
            || name.contains('=')
            || is_installed(name))
}

fn is_installed(name: &str) -> bool {
    if name.contains('/') {
        return is_executable(Path::new(name));
    }
    let file = format!("{name}{}", env::consts::EXE_SUFFIX);
    env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .any(|folder| is_executable(&folder.join(&file)))
}

pub(crate) fn is_executable(file: &Path) -> bool {
    #[cfg(unix)]
    let may_run =
        file.metadata().is_ok_and(|it| std::os::unix::fs::MetadataExt::mode(&it) & 0o111 != 0);
    #[cfg(not(unix))]
    let may_run = file.extension().is_some_and(|it| it.eq_ignore_ascii_case("exe"));
    may_run && file.is_file()
}
