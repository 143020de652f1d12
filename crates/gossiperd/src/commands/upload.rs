//! `gossiperd upload`: an import whose file is a folder.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::path::Path;

use gossiper_net::ExportEntry;
use gossiperd_agent::check_name;
use gossiperd_api::{PAYLOAD_MAX, some_of};
use rustix::fs::{Mode, OFlags, open};

use super::format::Format;
use super::progress::Progress;
use super::transfer::{FILE_MAX, import_keys};
use crate::Failure;
use crate::cli::{ImportArgs, UploadArgs};

/// The contents of a folder. Its paths are keys without the prefix.
#[derive(Default)]
struct Listing {
    files: Vec<(String, Vec<u8>)>,
    bytes: u64,
    skipped: BTreeSet<String>,
    links: Vec<String>,
}

pub(crate) async fn upload(args: UploadArgs) -> Result<(), Failure> {
    let UploadArgs { topic, folder, dry_run, prune, retry, prefix, reach, wait, client } = args;
    let refuse = |error: String| format!("nothing was uploaded: {error}");
    let mut listing = Listing::default();
    listing.read_folder(&folder, "", &Progress::new()).map_err(refuse)?;
    if !listing.links.is_empty() {
        let links = some_of(listing.links.iter().map(|path| Format::Terminal.name(path)));
        return Err(refuse(format!(
            "a key can't be a link, and the folder has these links: {links}. To upload the files that they point to, \
             copy the folder with `cp -rL FOLDER COPY`, and upload the copy"
        ))
        .into());
    }
    if listing.files.is_empty() {
        return Err(refuse(format!("{} has no regular files", folder.display())).into());
    }
    let mut entries = Vec::new();
    for (path, bytes) in listing.files {
        let key = format!("{prefix}{path}");
        check_name(&key).map_err(refuse)?;
        entries.push(ExportEntry::new(key, bytes, None));
    }
    // The folder says nothing about a path that the command doesn't look at.
    let is_spared = |key: &str| {
        let path = key.strip_prefix(&prefix).unwrap_or(key);
        let mut paths = path.match_indices('/').map(|(at, _)| &path[..at]).chain([path]);
        path.split('/').any(is_hidden) || paths.any(|it| listing.skipped.contains(it))
    };
    // With `--prefix app`, the folder's files become keys such as `appsite.conf`, and `--prune` removes all of `app/`.
    let meant = format!("{prefix}/");
    let may_lack_slash = prune && !prefix.is_empty() && !prefix.ends_with('/');
    let check_present = |key: &str| {
        if may_lack_slash && key.starts_with(&meant) {
            let reason = format!(
                "--prefix {prefix:?} has no final slash, so --prune would remove {key:?} and the other keys below \
                 {meant:?}. To replace those keys, write --prefix {meant:?}"
            );
            return Err(refuse(reason).into());
        }
        Ok(())
    };
    let (file, base, diff, prefix) = (None, None, dry_run, prefix.clone());
    let args =
        ImportArgs { topic, file, base, diff, dry_run, prune, retry, prefix, reach, wait, client };
    import_keys(args, entries.into_iter().collect(), None, is_spared, check_present).await
}

fn is_hidden(name: &str) -> bool {
    name.starts_with('.')
}

impl Listing {
    /// `within` is the subfolder's own path with a slash, or empty.
    fn read_folder(
        &mut self,
        folder: &Path,
        within: &str,
        progress: &Progress,
    ) -> Result<(), String> {
        let about = |path: &Path, error: &dyn std::fmt::Display| {
            format!("{}: {error}", Format::Terminal.name(&path.to_string_lossy()))
        };
        let entries = fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let mut entries = entries.map_err(|error| about(folder, &error))?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let (name, place) = (entry.file_name(), entry.path());
            let path = format!("{within}{}", name.to_string_lossy());
            let kind = entry.file_type().map_err(|error| about(&place, &error))?;
            let skipped = if is_hidden(&name.to_string_lossy()) {
                "it is hidden"
            } else if kind.is_symlink() {
                // Following the link could publish any file of this machine, and skipping it would leave its key's old value.
                self.links.push(path);
                continue;
            } else if !kind.is_dir() && !kind.is_file() {
                "it is a device, a socket, or a pipe"
            } else if name.to_str().is_none() {
                return Err(about(&place, &"a key must be UTF-8, and this name isn't: rename it"));
            } else if kind.is_dir() {
                self.read_folder(&place, &format!("{path}/"), progress)?;
                continue;
            } else {
                progress.count_read_keys(self.files.len(), "the folder");
                self.read_file(&place, path).map_err(|error| about(&place, &error))?;
                continue;
            };
            progress.note(&format!("skipped {}: {skipped}", Format::Terminal.name(&path)));
            self.skipped.insert(path);
        }
        Ok(())
    }

    fn read_file(&mut self, place: &Path, path: String) -> Result<(), Failure> {
        // It may have become a link or a pipe since it was listed.
        let file =
            open(place, OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
        let mut bytes = Vec::new();
        fs::File::from(file).take(PAYLOAD_MAX as u64 + 1).read_to_end(&mut bytes)?;
        self.bytes += bytes.len() as u64;
        if bytes.len() > PAYLOAD_MAX {
            return Err(
                format!("a value has at most {PAYLOAD_MAX} bytes, and this file has more").into()
            );
        }
        if self.bytes > FILE_MAX {
            return Err(
                "the folder has more than 1 GiB: upload its subfolders with --prefix".into()
            );
        }
        self.files.push((path, bytes));
        Ok(())
    }
}
