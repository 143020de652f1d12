//! Builds a Go package, which is named by its folder or by one of its files.
//!
//! If several files of a folder have a `func main`, they are independent programs, which `build.rs`
//! compiles one by one. The nodes start the last build, so an edit during a run changes nothing.

use std::env::consts::EXE_SUFFIX;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use gossiper_lab::testbed::{Script, os};

use super::build;
use super::source::Language;
use super::store::{self, BUILDS};

const MANIFEST: &str = "go.mod";
/// A module is searched for programs down to this depth. `cmd/node` has the depth 2.
const DEPTH_MAX: usize = 3;

/// A module's folder or manifest, or the folder or a file of a package `main`.
pub(super) struct Go<'a> {
    named: &'a Path,
    folder: &'a Path,
}

/// The files of the package `main` in one folder.
#[derive(Default)]
struct Package {
    files: Vec<PathBuf>,
    /// The files that have a `func main`.
    mains: Vec<PathBuf>,
}

impl Package {
    fn in_folder(folder: &Path) -> Self {
        let (mut package, mut tagged) = (Self::default(), Vec::new());
        let is_source = |file: &PathBuf| {
            let name = file.to_string_lossy();
            name.ends_with(".go") && !name.ends_with("_test.go") && file.is_file()
        };
        for file in entries(folder).into_iter().filter(is_source) {
            let text = gossiper_lab::input::read(&file).unwrap_or_default();
            let has = |start| text.lines().any(|it| it.starts_with(start));
            if has("package main") && !has("//go:build ignore") {
                if has("func main(") {
                    let mains = if has("//go:build ") { &mut tagged } else { &mut package.mains };
                    mains.push(file.clone());
                }
                package.files.push(file);
            }
        }
        // Beside the package's own `func main`, a program with a build tag is a separate tool.
        if package.mains.is_empty() {
            package.mains = tagged;
        } else {
            package.files.retain(|it| !tagged.contains(it));
        }
        package
    }
}

impl<'a> Go<'a> {
    /// `None` if the path has nothing to do with Go, or names a program that is a single file.
    pub(super) fn of(named: &'a Path) -> Option<Self> {
        let parent = named.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
        let folder = if named.is_dir() { named } else { parent };
        let is_package = if named.is_dir() || named.ends_with(MANIFEST) {
            folder.join(MANIFEST).is_file() || Package::in_folder(folder).mains.len() == 1
        } else if Language::of(named) == Some(Language::Go) {
            let Package { files, mains } = Package::in_folder(folder);
            mains.len() == 1
                && files.iter().any(|it| it.file_name() == named.file_name())
                && (files.len() > 1 || is_in_module(folder))
                && Script::read(named)?.interpreter().is_none()
        } else {
            false
        };
        is_package.then_some(Self { named, folder })
    }

    /// The command that starts the last build. Without one, this builds the program.
    pub(super) fn command(&self) -> Result<Command, String> {
        let binary = self.binary()?;
        if !binary.exists() {
            self.build()?;
        }
        Ok(Command::new(binary))
    }

    /// Builds the program. After a failure, the last build is gone.
    pub(super) fn build(&self) -> Result<(), String> {
        let binary = self.binary()?;
        self.compile(&binary).inspect_err(|_| _ = fs::remove_file(&binary))
    }

    /// The files whose change usually changes the program.
    pub(super) fn sources(&self) -> Vec<PathBuf> {
        self.program().map(|it| Package::in_folder(&it).files).unwrap_or_default()
    }

    fn compile(&self, binary: &Path) -> Result<(), String> {
        let mut go = Command::new(Language::Go.tool(self.named)?);
        let folder = self.program()?;
        // Go would fail if Git refuses the repository, as Git does for another owner in a container.
        go.current_dir(&folder).args(["build", "-buildvcs=false", "-o"]).arg(binary);
        if !is_in_module(&folder) {
            let files = Package::in_folder(&folder).files;
            let ignored = self.ignored_files(&folder)?;
            let names = files.iter().filter_map(|it| it.file_name());
            let names = names.filter(|&name| !ignored.lines().any(|it| name == it));
            go.args(names.map(|it| Path::new(".").join(it)));
        }
        let Err(error) = build::compile(&mut go, self.named, self.named) else { return Ok(()) };
        // The named file may be a whole program, beside drafts that don't compile with it.
        let alone = build::command(self.named, true).ok();
        let copied = alone.and_then(|alone| fs::copy(alone.get_program(), binary).ok());
        copied.map(drop).ok_or_else(|| format!("cannot build {}: {error}", self.named.display()))
    }

    /// A line for each file that its constraints exclude, such as `clock_windows.go` on Linux. Go
    /// disregards the constraints of files that its command line names.
    fn ignored_files(&self, folder: &Path) -> Result<String, String> {
        let mut go = Command::new(Language::Go.tool(self.named)?);
        go.args(["list", "-e", "-buildvcs=false", "-f", r#"{{join .IgnoredGoFiles "\n"}}"#]);
        let output = go.current_dir(folder).env("GO111MODULE", "off").output();
        // If Go doesn't start, the build reports why.
        Ok(output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned()).unwrap_or_default())
    }

    /// The folder of the only program.
    fn program(&self) -> Result<PathBuf, String> {
        let (mains, named) = (mains_below(self.folder, DEPTH_MAX), self.named.display());
        match &mains[..] {
            [main] => Ok(main.parent().unwrap_or(self.folder).to_owned()),
            [] => Err(format!("{named} has no Go file with `package main` and `func main`")),
            _ => {
                let names: Vec<_> =
                    mains.iter().map(|it| os::quote(&it.to_string_lossy())).collect();
                Err(format!("{named} has several programs. Name one of them: {}", names.join(", ")))
            }
        }
    }

    fn binary(&self) -> Result<PathBuf, String> {
        let folder = store::folder(self.named)
            .map_err(|error| format!("cannot write to {BUILDS}: {error}"))?;
        Ok(folder.join(format!("package{EXE_SUFFIX}")))
    }
}

/// The files with a `func main` in a folder, or else in the folders below it.
fn mains_below(folder: &Path, depth: usize) -> Vec<PathBuf> {
    let mains = Package::in_folder(folder).mains;
    if !mains.is_empty() || depth == 0 {
        return mains;
    }
    let is_own =
        |it: &&PathBuf| !["vendor", "testdata", BUILDS].iter().any(|name| it.ends_with(name));
    entries(folder).iter().filter(is_own).flat_map(|it| mains_below(it, depth - 1)).collect()
}

/// The sorted entries of a folder, without those that Go ignores.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten();
    let seen = all.filter(|it| !it.file_name().to_string_lossy().starts_with(['.', '_']));
    let mut paths: Vec<PathBuf> = seen.map(|it| it.path()).collect();
    paths.sort();
    paths
}

fn is_in_module(folder: &Path) -> bool {
    folder.canonicalize().is_ok_and(|it| it.ancestors().any(|it| it.join(MANIFEST).is_file()))
}
