//! An agent's files survive a power failure. strace shows the order of the agent's writes, renames, and syncs on a real disk.

use std::collections::{BTreeMap, BTreeSet};

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use super::modes::{forget_flag, mode_of, sync_with_chmod};
use super::*;
use crate::skip;

/// More files than the agent syncs at a time.
const FILES: usize = 100;
const TRACED: &str = "--trace=write,pwrite64,copy_file_range,sendfile,writev,sendto,fsync,\
                      /^(link|mkdir|rename|unlink)at";
const PRIVATE: &str = ".gossiper-sync";

/// Runs `gossiperd` under strace. With `-D`, the agent is the child, so it can be killed.
fn strace(cluster: &Cluster, flags: &[&str]) -> Command {
    let mut command = Command::new("strace");
    command.args(["-D", "-f", "-y", "-s", "100000", "-o", &cluster.path("trace")]);
    command.args(flags).arg(GOSSIPERD);
    command
}

#[track_caller]
fn can_trace() -> bool {
    if !skip::has_programs(&["strace"]) {
        return false;
    }
    let works = Command::new("strace").args(["-o", "/dev/null", "true"]).status().unwrap();
    if !works.success() {
        skip::for_lack_of("the permission to trace processes");
    }
    works.success()
}

/// The folder of the agent `web`, as the kernel spells it.
fn folder_of(cluster: &Cluster) -> PathBuf {
    fs::create_dir_all(cluster.path("web")).unwrap();
    fs::canonicalize(cluster.path("web")).unwrap()
}

/// Follows a trace, and knows at each call what a power failure could lose.
#[derive(Default)]
struct Disk {
    folder: PathBuf,
    unsynced_files: BTreeSet<PathBuf>,
    /// The folders of keys whose entries have changed since their last sync.
    unsynced_folders: BTreeSet<PathBuf>,
    /// The staged files, backups, and copies that were named since the last sync of the private folder.
    unsynced_names: BTreeSet<PathBuf>,
    is_state_unsynced: bool,
    /// Whether a state has reached the disk since the agent has last staged a file.
    has_journal: bool,
    /// The names of the files that were placed since the last state has reached the disk, and before that.
    uncommitted: BTreeSet<String>,
    committed: BTreeSet<String>,
    /// The [markers](upload) that a report has named.
    reported: BTreeSet<String>,
    folder_syncs: usize,
    unsynced_files_max: usize,
}

impl Disk {
    fn replay(&mut self, trace: &str) {
        let mut unfinished = BTreeMap::new();
        for line in trace.lines() {
            let (thread, text) = line.split_once(' ').unwrap();
            let text = text.trim_start();
            if let Some(call) = text.strip_suffix("<unfinished ...>") {
                self.on_start(call);
                unfinished.insert(thread, call);
            } else if text.starts_with("<...") {
                self.on_end(unfinished.remove(thread).unwrap(), text);
            } else {
                self.on_start(text);
                self.on_end(text, text);
            }
        }
    }

    /// A report counts from the moment at which it may have left.
    fn on_start(&mut self, call: &str) {
        if call.split(',').next().unwrap().contains("<socket:") {
            for (at, _) in call.match_indices("marker-") {
                let Some(marker) = call.get(at..at + "marker-0".len()) else { continue };
                assert!(self.committed.contains(marker), "{marker} is reported before its commit");
                self.reported.insert(marker.into());
            }
        }
    }

    fn on_end(&mut self, call: &str, result: &str) {
        let Some((name, arguments)) = call.split_once('(') else { return };
        // These look like `3</tmp/web>, "a.conf"`.
        let arguments = Vec::from_iter(arguments.split(", "));
        let file = |at: usize| PathBuf::from(arguments[at].split(['<', '>']).nth(1).unwrap_or(""));
        let path = |at: usize| file(at).join(arguments[at + 1].split('"').nth(1).unwrap());
        if result.rsplit_once("= ").is_none_or(|it| it.1.starts_with(['-', '?'])) {
            return;
        }
        match name {
            "write" | "pwrite64" | "sendfile" => self.on_write(file(0)),
            "copy_file_range" => self.on_write(file(2)),
            "fsync" => self.on_sync(&file(0)),
            "linkat" => self.on_entry(&path(2)),
            "mkdirat" => self.on_entry(&path(0)),
            "unlinkat" => {
                self.unsynced_folders.remove(&path(0));
                if !path(0).starts_with(self.folder.join(PRIVATE)) {
                    self.on_entry(&path(0));
                }
            }
            "renameat" | "renameat2" => {
                let from = path(0);
                assert!(!self.unsynced_files.contains(&from), "{from:?} moves before its sync");
                self.on_entry(&path(2));
            }
            _ => {}
        }
    }

    fn on_write(&mut self, file: PathBuf) {
        if file.starts_with(&self.folder) {
            assert!(file.starts_with(self.folder.join(PRIVATE)), "{file:?} is written in place");
            self.on_entry(&file);
            self.unsynced_files.insert(file);
            self.unsynced_files_max = self.unsynced_files_max.max(self.unsynced_files.len());
        }
    }

    fn on_sync(&mut self, path: &Path) {
        if path == self.folder.join(PRIVATE) {
            self.unsynced_names.clear();
            if std::mem::take(&mut self.is_state_unsynced) {
                self.has_journal = true;
                self.committed.append(&mut self.uncommitted);
            }
        } else if !self.unsynced_files.remove(path) {
            self.unsynced_folders.remove(path);
            self.folder_syncs += 1;
        }
    }

    /// The entry of a folder has appeared, changed, or gone.
    fn on_entry(&mut self, path: &Path) {
        let (folder, name) = (path.parent().unwrap(), path.file_name().unwrap().to_str().unwrap());
        if folder == self.folder.join(PRIVATE) {
            if name == "state" {
                let unsynced = [&self.unsynced_files, &self.unsynced_folders, &self.unsynced_names];
                assert!(unsynced.iter().all(|it| it.is_empty()), "a state precedes {unsynced:?}");
                self.is_state_unsynced = true;
            } else if ["new-", "old-", "kept-"].iter().any(|it| name.starts_with(it)) {
                self.unsynced_names.insert(path.into());
                self.has_journal = false;
            }
        } else if folder.starts_with(&self.folder) && !path.to_str().unwrap().contains(PRIVATE) {
            assert!(self.has_journal, "{path:?} changes before the journal is on disk");
            self.unsynced_folders.insert(folder.into());
            self.uncommitted.insert(name.into());
        }
    }
}

/// Replaces all files, and waits for the agent's report. The upload also has a file `marker-NUMBER`, by which a trace
/// shows when the agent reports it. Returns whether the agent has accepted the files.
fn upload(cluster: &Cluster, node: &Node, number: usize, subfolder: &str, text: &str) -> bool {
    let source = PathBuf::from(cluster.path(&format!("source-{number}")));
    fs::create_dir_all(source.join(subfolder)).unwrap();
    for file in 0..FILES {
        let folder = if file % 2 == 0 { source.join(subfolder) } else { source.clone() };
        fs::write(folder.join(file.to_string()), format!("{text} {file}")).unwrap();
    }
    fs::write(source.join(format!("marker-{number}")), text).unwrap();
    let (source, url) = (source.to_str().unwrap(), node.api.url());
    let output = run(&["upload", "t", source, "--prune", "--url", &url, "--timeout=2m", WAIT], "");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    // After a time-out, the agent is still in the middle of the batch.
    assert!(output.status.success() || said.contains("failed: check"), "no report in time: {said}");
    output.status.success()
}

#[test]
fn contents_are_synced_before_renames_and_folders_before_the_commit_and_the_report() {
    if !can_trace() {
        return;
    }
    // An agent with a stage also keeps copies of the files that it replaces. Without hard links, its backups are copies, too.
    let without_links = [TRACED, "--inject=linkat:error=EPERM"];
    let staged = ["--stage=canary", "--soak=1ms", "--health-every=50ms"];
    for (strace_flags, flags) in [(&[TRACED][..], &[][..]), (&without_links, &staged)] {
        let cluster = Cluster::new();
        let (node, folder) = (cluster.node("a", &[]), folder_of(&cluster));
        let check = "echo >> checks; ! grep -qs bad web/marker-3";
        let flags = [&["--check", check, "--dead-after=1h"], flags].concat();
        // Without this filter, the agent waits for strace at every system call, which takes minutes on a busy machine.
        let traced = strace(&cluster, &[&["--seccomp-bpf"], strace_flags].concat());
        let mut agent = Agent::of(traced, &cluster, "web", &[&node], &flags);
        wait_for_agents(&node, "t", 1);
        cluster.write("checks", "");
        assert!(upload(&cluster, &node, 1, "a/b", "first"));
        assert!(upload(&cluster, &node, 2, "a/c", "second"));
        assert!(!upload(&cluster, &node, 3, "d", "bad"));
        assert_eq!(agent.file("marker-3"), None);
        let trace = end_trace(&cluster, &mut agent);
        // If an upload pauses for longer than `--gather`, the agent applies it in several batches.
        let batches = fs::read_to_string(cluster.path("checks")).unwrap().lines().count();
        assert!(batches > 3 || agent.file("a/c/0").unwrap() == "second 0");

        let mut disk = Disk { folder, ..Disk::default() };
        disk.replay(&trace);
        assert_eq!(Vec::from_iter(&disk.reported), ["marker-1", "marker-2", "marker-3"]);
        let syncs = disk.folder_syncs;
        assert!(syncs < batches * FILES / 12, "{syncs} syncs of folders in {batches} batches");
        assert!(disk.unsynced_files_max > 3 * FILES / batches / 4, "the files are synced in turn");
    }
}

/// Kills an agent, and returns its whole trace.
fn end_trace(cluster: &Cluster, agent: &mut Agent) -> String {
    let id = agent.process.as_ref().unwrap().0.id().to_string();
    agent.kill();
    let trace = || fs::read_to_string(cluster.path("trace")).unwrap();
    let is_end = |line: &str| line.split_whitespace().take(2).eq([id.as_str(), "+++"]);
    wait_until("strace has ended", || trace().lines().any(is_end));
    trace()
}

#[test]
fn a_rollback_without_space_for_a_copy_renames_the_backup() {
    if !can_trace() {
        return;
    }
    let cluster = Cluster::new();
    let (node, folder) = (cluster.node("a", &[]), folder_of(&cluster));
    let (site, copy) = (folder.join("site"), folder.join(PRIVATE).join("copy-0"));
    let sync_once = |mut command: Command, check: &str| {
        command.args(["sync", "t", &cluster.path("web"), "--once", "--timeout=2m", check]);
        command.args(["--url", &node.api.url()]).output().unwrap().status.success()
    };
    set(&node, "site", "good");
    assert!(sync_once(Command::new(GOSSIPERD), "--check=true"));
    set(&node, "site", "bad");
    for failure in ["--inject=copy_file_range:error=ENOSPC", "--inject=fsync:error=ENOSPC"] {
        let original = File::open(&site).unwrap();
        let full = strace(&cluster, &[failure, "-P", copy.to_str().unwrap()]);
        assert!(!sync_once(full, "--check=false"));
        assert_eq!(fs::read_to_string(&site).unwrap(), "good");
        assert_eq!(original.metadata().unwrap().nlink(), 1, "{failure}");
        assert!(!copy.exists());
    }
}

#[test]
fn a_change_fails_if_a_sync_or_a_close_does() {
    if !can_trace() {
        return;
    }
    let cluster = Cluster::new();
    let (node, folder) = (cluster.node("a", &[]), folder_of(&cluster));
    let sync_once = |mut command: Command| {
        command.args(["sync", "t", &cluster.path("web"), "--once", "--timeout=2m"]);
        command.args(["--url", &node.api.url()]).output().unwrap()
    };
    set(&node, "sites/a", "old");
    assert!(sync_once(Command::new(GOSSIPERD)).status.success());
    set(&node, "sites/a", "new");

    // These are the new file, the next state, and the key's folder.
    for (call, path) in [
        ("fsync", ".gossiper-sync/new-0"),
        ("close", ".gossiper-sync/new-0"),
        ("fsync", ".gossiper-sync/next"),
        ("close", ".gossiper-sync/next"),
        ("fsync", "sites"),
    ] {
        let (failure, path) = (format!("--inject={call}:error=EIO"), folder.join(path));
        let output = sync_once(strace(&cluster, &[&failure, "-P", path.to_str().unwrap()]));
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success(), "{call} of {path:?}: {errors}");
        assert!(errors.contains("Input/output error"), "{call} of {path:?}: {errors}");
        assert_eq!(fs::read_to_string(folder.join("sites/a")).unwrap(), "old");
    }

    // The last rollback has put the file back, but couldn't sync the folder. The next agent must do so.
    let mut agent = Agent::of(strace(&cluster, &[TRACED]), &cluster, "web", &[&node], &[]);
    agent.wait_for_log("wrote sites/a");
    let unsynced_folders = [folder.join("sites")].into();
    Disk { folder, unsynced_folders, ..Disk::default() }.replay(&end_trace(&cluster, &mut agent));
}

#[test]
fn the_next_start_finishes_or_undoes_a_change_of_the_mode_that_a_crash_has_interrupted() {
    if !can_trace() {
        return;
    }
    for (next_flag, wanted) in [("--mode=640", 0o640), ("--mode=644", 0o644), ("--mode=664", 0o664)]
    {
        let cluster = Cluster::new();
        let node = cluster.node_in_memory("a", &[]);
        sync_with_chmod(GOSSIPERD, &cluster, &node, "--mode=644");
        fs::set_permissions(cluster.path("web/script"), fs::Permissions::from_mode(0o644)).unwrap();
        let mut crash = strace(&cluster, &["--trace=fchmod", "--inject=fchmod:signal=KILL:when=2"]);
        crash.args(["sync", "t", &cluster.path("web"), "--once", "--mode=640"]);
        assert!(!crash.args(["--url", &node.api.url()]).status().unwrap().success());
        assert_eq!(["script", "site"].map(|key| mode_of(&cluster, key)), [0o640, 0o644]);
        assert_eq!(
            sync_with_chmod(GOSSIPERD, &cluster, &node, next_flag).0,
            [0o600, wanted, wanted]
        );
    }
}

#[test]
fn a_mode_that_cannot_be_synced_is_not_stored_as_applied() {
    if !can_trace() {
        return;
    }
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    sync_with_chmod(GOSSIPERD, &cluster, &node, "--mode=644");
    let site = folder_of(&cluster).join("site");
    let flags = ["--trace=fsync", "--inject=fsync:error=EIO", "-P", site.to_str().unwrap()];
    let mut failing = strace(&cluster, &flags);
    failing.args(["sync", "t", &cluster.path("web"), "--once", "--mode=640", "--timeout=2m"]);
    let output = failing.args(["--url", &node.api.url()]).output().unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && log.contains("can't apply --mode: site: "), "{log}");
    // A power failure takes the change back.
    assert!(Command::new("chmod").arg("644").arg(site).status().unwrap().success());
    assert_eq!(sync_with_chmod(GOSSIPERD, &cluster, &node, "--mode=640").0, [0o600, 0o751, 0o640]);
}

#[test]
fn a_mode_that_a_killed_agent_has_narrowed_is_synced_by_the_next_start() {
    if !can_trace() {
        return;
    }
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    sync_with_chmod(GOSSIPERD, &cluster, &node, "--mode=644");
    forget_flag(&cluster);
    let site = folder_of(&cluster).join("site");
    let start = |fault: &str| {
        let mut agent = strace(&cluster, &["--trace=fsync", fault, "-P", site.to_str().unwrap()]);
        agent.args(["sync", "t", &cluster.path("web"), "--once", "--mode=640", "--timeout=2m"]);
        let output = agent.args(["--url", &node.api.url()]).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    start("--inject=fsync:signal=KILL");
    assert_eq!(mode_of(&cluster, "site"), 0o640);
    let log = start("--inject=fsync:error=EIO");
    assert!(log.contains("can't apply --mode: site: "), "{log}");
}
