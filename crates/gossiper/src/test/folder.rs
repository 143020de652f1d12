//! The folder of a run.

use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use gossiper_lab::testbed::os::link_folder;

/// The folder for all runs, as in Maelstrom.
const STORE: &str = "store";
/// The files of a run, besides the nodes' logs.
const FILES: [&str; 7] = [
    "results.json",
    "history.jsonl",
    "net.jsonl",
    "values.jsonl",
    "faults.jsonl",
    "evidence.txt",
    "report.html",
];

/// A run's folder.
#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// The workload, if the folder is in the store.
    stored_as: Option<String>,
}

impl Folder {
    /// Creates a folder: `out`, or a new one in the store. Removes only the files of an earlier run
    /// from `out`.
    pub(super) fn make(
        out: Option<&Path>,
        workload: &str,
        started: SystemTime,
    ) -> Result<Self, String> {
        let (path, stored_as) = match out {
            Some(path) => (path.to_owned(), None),
            None => (new_path(workload, started), Some(workload.to_owned())),
        };
        let told = |error: io::Error| {
            format!("cannot make the folder of the results, {}: {error}", path.display())
        };
        fs::create_dir_all(&path).map_err(told)?;
        clear(&path).map_err(told)?;
        Ok(Self { path, stored_as })
    }

    /// Removes the new folder of a run that didn't take place.
    pub(super) fn discard(&self) {
        if self.stored_as.is_some() {
            let _ = fs::remove_dir_all(&self.path);
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Links `store/latest` and `store/WORKLOAD/latest` to the folder. Errors are ignored, because
    /// the run is more important.
    pub(super) fn point_latest(&self) {
        let (Some(workload), Some(name)) = (&self.stored_as, self.path.file_name()) else {
            return;
        };
        let store = Path::new(STORE);
        let _ = link_folder(&store.join(workload).join("latest"), Path::new(name));
        let _ = link_folder(&store.join("latest"), &Path::new(workload).join(name));
    }

    /// Deletes the oldest runs in the store, so that `keep` are left, including this one.
    pub(super) fn prune_store(&self, keep: usize) {
        if self.stored_as.is_none() {
            return;
        }
        let folders = |path: &Path| {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        };
        let all = folders(Path::new(STORE)).flat_map(|workload| folders(&workload.path()));
        // Runs of Maelstrom have no results.json. Neither have unfinished runs.
        let is_done = |run: &DirEntry| run.path().join("results.json").exists();
        let others = all.filter(|run| is_done(run) && run.path() != self.path);
        // The names start with the time.
        let mut others: Vec<_> = others.map(|run| (run.file_name(), run.path())).collect();
        others.sort();
        for (_, path) in others.iter().rev().skip(keep - 1) {
            // Other files stay, and so does their folder.
            let _ = clear(path).and_then(|()| fs::remove_dir(path));
        }
    }
}

/// Removes the files of a run, and nothing else.
fn clear(path: &Path) -> io::Result<()> {
    FILES.iter().try_for_each(|name| remove(&path.join(name)))?;
    let logs = path.join("node-logs");
    for log in fs::read_dir(&logs).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if log.extension().is_some_and(|extension| extension == "log") {
            remove(&log)?;
        }
    }
    // It fails if there are other files, which stay.
    let _ = fs::remove_dir(&logs);
    Ok(())
}

/// A path that doesn't exist yet. Runs that start in the same millisecond get different numbers.
fn new_path(workload: &str, started: SystemTime) -> PathBuf {
    // Without the separators of RFC 3339, because shells would need quotes for the colons.
    let time = humantime::format_rfc3339_millis(started).to_string().replace(['-', ':'], "");
    let parent = Path::new(STORE).join(workload);
    let numbered = (2..).map(|number| parent.join(format!("{time}-{number}")));
    let mut paths = std::iter::once(parent.join(&time)).chain(numbered);
    paths.find(|path| !path.exists()).unwrap_or_else(|| parent.join(&time))
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
