//! Starts a source file as its editor has saved it, by the language that its extension names.
//!
//! A file that the system can start is left to the system, so its `#!` line still chooses the interpreter.

use std::path::Path;

use gossiper_lab::testbed::{Script, is_installed, os};

use super::{build, own_command};

const JBANG: &str = "jbang";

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
            Self::Python => (os::PYTHON_NAMES, "Python 3"),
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
    // A binary starts as it is. For UTF-16, and for a file that can't be read, the start has the better error.
    let script = Script::read(file).filter(|it| it.is_text() && it.interpreter().is_none());
    let Some(script) = script else { return Ok(None) };
    // JBang fetches the dependencies that the file lists, which `javac` would lack.
    if language == Language::Java && script.first_line_names(JBANG) && is_installed(JBANG) {
        return Ok(Some(vec![JBANG.to_owned()]));
    }
    let tool = language.tool(file)?;
    let needs_build = match language {
        Language::Go | Language::Java => true,
        // Node.js refuses a `#!` line after a byte order mark.
        Language::JavaScript => script.has_hidden_line(),
        Language::Python | Language::Ruby => false,
    };
    if !needs_build {
        // Without a version, the launcher `py` would look for the program in the `#!` line.
        let version = if tool == "py" { vec!["-3".to_owned()] } else { Vec::new() };
        return Ok(Some([vec![tool.to_owned()], version, flags(&script, tool)].concat()));
    }
    // A file that it imports may have changed.
    build::command(file, true)?;
    own_command("run").map(Some)
}

/// The flags that a `#!` line gives to this tool, such as `-u` in `#!/usr/bin/python3 -u`.
fn flags(script: &Script, tool: &str) -> Vec<String> {
    let words =
        script.words().into_iter().skip_while(|it| !it.contains(tool.trim_end_matches('3')));
    let flags: Vec<String> = words.skip(1).collect();
    if flags.first().is_some_and(|it| it.starts_with('-')) { flags } else { Vec::new() }
}
