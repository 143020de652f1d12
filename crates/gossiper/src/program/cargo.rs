//! Builds a program of a Cargo package. Cargo says which programs there are, and where it puts them.
//!
//! The nodes start a copy of the program, and never call Cargo. So an edit or a `cargo build` in the
//! middle of a run changes nothing in that run.

use std::env::consts::EXE_SUFFIX;
use std::fs;
use std::io::ErrorKind;
use std::path::{self, Path, PathBuf};
use std::process::{Command, Stdio};

use gossiper_lab::testbed::{Script, is_installed, os};
use serde::Deserialize;

use super::store::{self, BUILDS};

const MANIFEST: &str = "Cargo.toml";

/// A package's folder, its folder of sources, its manifest, or the source file of one of its programs.
pub(super) struct Rust<'a> {
    named: &'a Path,
    /// The nearest manifest.
    manifest: PathBuf,
}

/// The parts of `cargo metadata` that describe the programs.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    /// Cargo has listed them since version 1.71.
    workspace_default_members: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Package {
    id: String,
    manifest_path: PathBuf,
    default_run: Option<String>,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
    src_path: PathBuf,
}

/// The line of `cargo build` for a target that is built, or was up to date.
#[derive(Deserialize)]
struct Artifact {
    target: Target,
    executable: PathBuf,
    /// The executable, and its debug information if that is a separate file.
    filenames: Vec<PathBuf>,
}

impl<'a> Rust<'a> {
    /// `None` if the path has nothing to do with Cargo, or if the system can start it by its `#!` line.
    pub(super) fn of(named: &'a Path) -> Option<Self> {
        let path = resolved(named)?;
        let is_rust = if path.is_dir() {
            let depth = ["src", "src/bin"].iter().position(|it| path.ends_with(it));
            let mut folders = path.ancestors().take(depth.map_or(1, |it| it + 2));
            folders.any(|folder| folder.join(MANIFEST).is_file())
        } else if is_source(&path) {
            Script::read(&path)?.interpreter().is_none()
        } else {
            path.ends_with(MANIFEST) && path.is_file()
        };
        let mut manifests = path.ancestors().map(|folder| folder.join(MANIFEST));
        Some(Self { named, manifest: is_rust.then(|| manifests.find(|it| it.is_file()))?? })
    }

    /// The command that starts the last build. Without one, this builds the program.
    pub(super) fn command(&self) -> Result<Command, String> {
        let copy = self.copy()?;
        if !copy.exists() {
            self.build()?;
        }
        Ok(Command::new(copy))
    }

    /// Builds the program. Cargo writes its progress and the compiler's errors to stderr. After a
    /// failure, the last build is gone.
    pub(super) fn build(&self) -> Result<(), String> {
        let artifact = self.compile().inspect_err(|_| _ = self.copy().map(fs::remove_file))?;
        self.keep(&artifact.executable)?;
        self.keep_debug_information(&artifact.filenames)
    }

    /// The files whose change usually changes the program: the manifest, and the sources in `src`.
    pub(super) fn sources(&self) -> Vec<PathBuf> {
        let mut found = vec![self.manifest.clone()];
        let mut folders = vec![self.manifest.with_file_name("src")];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                match entry.file_type().is_ok_and(|it| it.is_dir()) {
                    true => folders.push(entry.path()),
                    false => found.extend(Some(entry.path()).filter(|it| is_source(it))),
                }
            }
        }
        found.iter().map(|it| relative(it).to_owned()).collect()
    }

    fn compile(&self) -> Result<Artifact, String> {
        if !is_installed("cargo") {
            return Err(format!(
                "{} needs `cargo`, which isn't in PATH. Install Rust, or name a program that is built already",
                self.named.display()
            ));
        }
        let metadata = self.cargo(&["metadata", "--no-deps", "--format-version=1"], None)?;
        let metadata: Metadata = serde_json::from_str(&metadata)
            .map_err(|error| format!("cannot read the output of `cargo metadata`: {error}"))?;
        let (package, target) = self.choose(&metadata)?;
        let selection = format!("--{}={}", target.kind[0], target.name);
        let args = ["build", "--message-format=json-render-diagnostics", &selection];
        // A folder is built as by `cargo run` there, with the features of all its default members.
        let messages = self.cargo(&args, self.is_source_file().then_some(package))?;
        messages
            .lines()
            .filter_map(|line| serde_json::from_str::<Artifact>(line).ok())
            .find(|it| it.target.src_path == target.src_path)
            .ok_or_else(|| format!("Cargo has built no program from {}", self.named.display()))
    }

    /// Runs Cargo in the manifest's folder, where it finds the package's settings. Returns its stdout.
    fn cargo(&self, args: &[&str], package: Option<&Package>) -> Result<String, String> {
        let manifest = package.map_or(&self.manifest, |it| &it.manifest_path);
        let mut cargo = Command::new("cargo");
        cargo.args(args).arg("--manifest-path").arg(manifest);
        cargo.current_dir(self.manifest.parent().unwrap_or(Path::new(".")));
        let output = cargo.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
        let output = output.map_err(|error| format!("cannot start cargo: {error}"))?;
        if !output.status.success() {
            return Err(format!(
                "cannot build {}. Cargo has printed the reason to the terminal",
                self.named.display()
            ));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The program whose source file is named, or else the one that `cargo run` would start.
    fn choose<'m>(&self, metadata: &'m Metadata) -> Result<(&'m Package, &'m Target), String> {
        let targets = || {
            let packages = metadata.packages.iter();
            packages.flat_map(|package| package.targets.iter().map(move |it| (package, it)))
        };
        let is_default_member = |package: &Package| {
            metadata.workspace_default_members.as_ref().is_none_or(|it| it.contains(&package.id))
        };
        let programs: Vec<_> = targets()
            .filter(|(package, it)| it.kind == ["bin"] && is_default_member(package))
            .collect();
        let named = self.named.display();
        let (chosen, problem): (Vec<_>, _) = if self.is_source_file() {
            let is_program = |it: &Target| it.kind == ["bin"] || it.kind == ["example"];
            let is_named = |it: &Target| is_same_file(&it.src_path, self.named);
            let chosen = targets().filter(|(_, it)| is_program(it) && is_named(it)).take(1);
            (chosen.collect(), format!("{named} isn't the main file of a program in its package"))
        } else {
            let is_default = |(package, it): &&(&Package, &Target)| {
                programs.len() == 1 || package.default_run.as_ref() == Some(&it.name)
            };
            let problem = match programs.len() {
                0 => format!("{named} has no program"),
                count => format!("{named} has {count} programs, and no `default-run` chooses one"),
            };
            (programs.iter().filter(is_default).copied().collect(), problem)
        };
        match chosen[..] {
            [program] => Ok(program),
            _ if programs.is_empty() => {
                Err(format!("{problem}. Cargo looks for programs in src/main.rs and in src/bin"))
            }
            _ => {
                let word = |it: &Target| os::quote(&relative(&it.src_path).to_string_lossy());
                let files = programs.iter().map(|(_, it)| format!("\n  {}", word(it)));
                Err(format!("{problem}. Name one of these files:{}", String::from_iter(files)))
            }
        }
    }

    fn is_source_file(&self) -> bool {
        self.named.is_file() && !self.named.ends_with(MANIFEST)
    }

    fn copy(&self) -> Result<PathBuf, String> {
        let folder = store::folder(self.named).map_err(|error| self.store_error(&error))?;
        Ok(folder.join(format!("node{EXE_SUFFIX}")))
    }

    /// Replaces the copy in one step, because the nodes of another run may start it at any moment.
    fn keep(&self, executable: &Path) -> Result<(), String> {
        let copy = self.copy()?;
        let new = copy.with_extension(format!("{}.new", std::process::id()));
        let old = copy.with_extension("old");
        let replace = || {
            fs::copy(executable, &new)?;
            // Windows can't replace a running program, but can move it aside.
            fs::rename(&new, &copy).or_else(|error| match error.kind() {
                ErrorKind::PermissionDenied => {
                    fs::rename(&copy, &old).and_then(|()| fs::rename(&new, &copy))
                }
                _ => Err(error),
            })
        };
        replace().map_err(|error| {
            _ = fs::remove_file(&new);
            self.store_error(&error)
        })
    }

    /// On Windows, a backtrace has lines only if the program's `.pdb` file lies beside it, under its own name.
    fn keep_debug_information(&self, files: &[PathBuf]) -> Result<(), String> {
        let copy = self.copy()?;
        for file in files.iter().filter(|file| file.extension().is_some_and(|it| it == "pdb")) {
            // A node of another run may have the file open. Without it, a panic still has its own place.
            _ = fs::copy(file, copy.with_file_name(file.file_name().unwrap_or_default()));
        }
        Ok(())
    }

    fn store_error(&self, error: &std::io::Error) -> String {
        format!("cannot copy the program of {} to {BUILDS}: {error}", self.named.display())
    }
}

/// An absolute path without `..`, and without links to folders, which would hide the workspace from Cargo.
fn resolved(path: &Path) -> Option<PathBuf> {
    let path = path::absolute(path).ok()?;
    // Windows has removed `..` already, and not every linker accepts its canonical paths.
    if cfg!(windows) {
        Some(path)
    } else if path.is_dir() {
        path.canonicalize().ok()
    } else {
        Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?))
    }
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    fs::canonicalize(one).is_ok_and(|one| fs::canonicalize(other).is_ok_and(|other| one == other))
}

fn is_source(file: &Path) -> bool {
    file.extension().is_some_and(|it| it == "rs")
}

/// A path as the user would type it in the current folder.
fn relative(path: &Path) -> &Path {
    path.strip_prefix(std::env::current_dir().unwrap_or_default()).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sources_of_a_package_are_its_manifest_and_all_its_modules() {
        let sources = Rust::of(Path::new(".")).unwrap().sources();
        for file in ["Cargo.toml", "src/main.rs", "src/program/cargo.rs"] {
            assert!(sources.iter().any(|it| it == Path::new(file)), "{file}: {sources:?}");
        }
    }
}
