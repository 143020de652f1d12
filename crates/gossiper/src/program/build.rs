//! `gossiper run`: starts a node from a source file that must be compiled first.
//!
//! Every node starts through this command, and all of them share one build in `store/build`. So the command
//! of a node names its source. This file builds single files, `cargo.rs` Rust, and `go.rs` Go packages.

use std::fs::{self, File};
use std::io;
use std::path::{self, Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;
use gossiper_lab::testbed::{BYTE_ORDER_MARK, os};
use gossiper_lab::text::cut;
use memchr::memmem;

use super::cargo::Rust;
use super::go::Go;
use super::source::Language;
use super::store::{self, BUILDS};
use crate::exit::{Failure, crash};

/// The error for a Java file that is only a part of a program.
pub(crate) const NO_MAIN: &str = "no class has a method `main`";
/// The compiler's output is shown up to this many lines, and this many characters in each.
const ERRORS_SHOWN: (usize, usize) = (30, 300);
/// Dozens of JVMs run at once, so each does without its threads for collecting and optimizing. Their
/// files of statistics would collide, and the JVM reports that on stdout.
const JVM_FLAGS: [&str; 3] = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"];

/// Compile a node's source file if it has changed, and run it
#[derive(Args, Debug)]
#[command(disable_help_flag = true)]
pub(crate) struct RunArgs {
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    file_and_args: Vec<PathBuf>,
}

pub(crate) fn run(RunArgs { file_and_args }: &RunArgs) -> Result<u8, Failure> {
    let mut command = built(&file_and_args[0]).map_err(crash)?;
    command.args(&file_and_args[1..]);
    os::replace_process(&mut command).map_err(|error| {
        crash(format!("cannot start {}: {error}", command.get_program().display()))
    })
}

/// The command that starts the build of a source file or a package.
pub(crate) fn built(file: &Path) -> Result<Command, String> {
    match (Rust::of(file), Go::of(file)) {
        (Some(rust), _) => rust.command(),
        (None, Some(go)) => go.command(),
        (None, None) => command(file, false),
    }
}

/// The command that runs a source file. Builds the file if it has changed, or if the build `is_forced`.
pub(super) fn command(file: &Path, is_forced: bool) -> Result<Command, String> {
    let language =
        Language::of(file).ok_or_else(|| format!("{} is no source file", file.display()))?;
    let tool = language.tool(file)?;
    build(file, language, tool, is_forced)
        .map_err(|error| format!("cannot build {} in {BUILDS}: {error}", file.display()))
}

fn build(file: &Path, language: Language, tool: &str, is_forced: bool) -> io::Result<Command> {
    let (file, folder) = (path::absolute(file)?, store::folder(file)?);
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    // `built` has the source of the last build, and exists only while that build is complete.
    let (source, built, out) = (fs::read(&file)?, folder.join("built"), folder.join("out"));
    let is_stale = fs::read(&built).ok().is_none_or(|it| it != source);
    if is_stale {
        let _ = (fs::remove_file(&built), fs::remove_dir_all(&out));
        fs::create_dir_all(&out)?;
    }
    let text = without_header(&source);
    let copy = out.join(match language {
        Language::Java => {
            format!("{}.java", public_class(&String::from_utf8_lossy(text)).unwrap_or("Main"))
        }
        Language::Go => "main.go".to_owned(),
        _ => format!("main.{}", file.extension().unwrap_or_default().display()),
    });
    let binary = out.join(format!("node{}", std::env::consts::EXE_SUFFIX));
    if is_stale || is_forced {
        fs::write(&copy, text)?;
        let mut compiler = Command::new(tool);
        // In the file's own folder, Go finds its `go.mod`, and Java the classes beside it.
        compiler.current_dir(file.parent().unwrap_or(&folder));
        match language {
            Language::Go => {
                compile(compiler.args(["build", "-o"]).args([&binary, &copy]), &copy, &file)?
            }
            Language::Java => compile(
                compiler
                    .args(["-encoding", "UTF-8", "-sourcepath", ".", "-Xprefer:source", "-d"])
                    .args([&out, &copy]),
                &copy,
                &file,
            )?,
            _ => {}
        }
        fs::write(&built, &source)?;
    }
    Ok(match language {
        Language::Go => Command::new(binary),
        Language::Java => {
            let class = main_class(&out, &copy)?.ok_or_else(|| io::Error::other(NO_MAIN))?;
            let inherited = std::env::var_os("CLASSPATH").unwrap_or_default();
            let classes = [out].into_iter().chain(std::env::split_paths(&inherited));
            let mut java = Command::new("java");
            java.args(JVM_FLAGS)
                .args(os::JAVA_FLAGS)
                .arg("-cp")
                .arg(std::env::join_paths(classes).map_err(io::Error::other)?)
                .arg(class);
            java
        }
        _ => {
            let mut interpreter = Command::new(tool);
            interpreter.arg(copy);
            interpreter
        }
    })
}

/// Runs a compiler on the `copy` of a file. Its errors name the user's `file`.
pub(super) fn compile(compiler: &mut Command, copy: &Path, file: &Path) -> io::Result<()> {
    let output = compiler.stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let is_copy = copy != file;
    let [copy, file] =
        [copy, file].map(|it| format!("{}:", it.file_name().unwrap_or_default().display()));
    let rename = |line: &str| {
        line.split_once(&copy)
            .filter(|_| is_copy)
            .map_or(line.to_owned(), |(_, rest)| format!("{file}{rest}"))
    };
    let errors = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<_> =
        errors.lines().take(ERRORS_SHOWN.0).map(|it| cut(&rename(it), ERRORS_SHOWN.1)).collect();
    Err(io::Error::other(format!(
        "{} reports:\n{}",
        compiler.get_program().display(),
        lines.join("\n")
    )))
}

/// A source without its byte order mark and its `#!`. Its lines keep their numbers.
fn without_header(source: &[u8]) -> &[u8] {
    let text = source.strip_prefix(BYTE_ORDER_MARK).unwrap_or(source);
    &text[memchr::memchr(b'\n', text).filter(|_| text.starts_with(b"#!")).unwrap_or(0)..]
}

/// The name that `javac` demands for the file: that of the public class with the least indentation.
fn public_class(source: &str) -> Option<&str> {
    let classes = source.lines().filter_map(|line| {
        let mut words =
            line.trim_start().strip_prefix("public ")?.split([' ', '\t', '{', '(', '<']);
        words
            .by_ref()
            .take(3)
            .find(|word| ["class", "record", "enum", "interface"].contains(word))?;
        let name = words.find(|word| !word.is_empty())?;
        let is_name = name.chars().all(|it| it.is_alphanumeric() || "_$".contains(it));
        is_name.then_some((line.len() - line.trim_start().len(), name))
    });
    classes.min_by_key(|&(indentation, _)| indentation).map(|(_, name)| name)
}

/// The full name of a compiled class that has `main`, preferably the one after which the `source` is named.
fn main_class(folder: &Path, source: &Path) -> io::Result<Option<String>> {
    let mut paths =
        fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths
        .sort_by_key(|it| (it.file_stem() != source.file_stem(), it.as_os_str().len(), it.clone()));
    for path in paths {
        let name = path.file_stem().unwrap_or_default().display();
        if path.is_dir() {
            if let Some(class) = main_class(&path, source)? {
                return Ok(Some(format!("{name}.{class}")));
            }
        // A class file has each name as a tag, a length, and the text.
        } else if memmem::find(&fs::read(&path)?, b"\x01\x00\x04main").is_some() {
            return Ok(Some(name.to_string()));
        }
    }
    Ok(None)
}
