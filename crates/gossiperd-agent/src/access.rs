//! Carries a file's permissions over to the file that takes its place.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustix::fs::{FileType, RawMode, XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// Linux keeps POSIX ACLs in these attributes.
const ACLS: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];
/// These vouch for the old contents, or give them privileges.
const NOT_CARRIED: [&str; 3] = ["security.capability", "security.evm", "security.ima"];

/// The owner, the mode, and the extended attributes of a file or a folder. ACLs and security labels are
/// among those attributes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(Default))]
pub(super) struct Access {
    uid: u32,
    gid: u32,
    /// With the file's type.
    mode: u32,
    /// The values are in Base64.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
}

impl Access {
    pub(super) fn of(file: &File) -> io::Result<Self> {
        Self::without(&NOT_CARRIED, file)
    }

    fn without(left_out: &[&str], file: &File) -> io::Result<Self> {
        let (metadata, mut attributes) = (file.metadata()?, BTreeMap::new());
        for name in names(file)?.into_iter().filter(|it| !left_out.contains(&&**it)) {
            match sized(|buffer| fgetxattr(file, &name, buffer)) {
                Ok(value) => _ = attributes.insert(name, BASE64_STANDARD.encode(value)),
                Err(error) if controls_access(&name) => return Err(error.into()),
                Err(_) => {}
            }
        }
        Ok(Self { uid: metadata.uid(), gid: metadata.gid(), mode: metadata.mode(), attributes })
    }

    /// Gives a copy all of its original's access, also the privileges that new contents don't get. Returns whether the
    /// agent had the right to do so.
    pub(super) fn duplicate(original: &File, copy: &File) -> io::Result<bool> {
        let access = Self::without(&[], original)?;
        access.apply(copy)?;
        let owner = copy.metadata()?;
        if (owner.uid(), owner.gid()) != (access.uid, access.gid) {
            return Ok(false);
        }
        copy.set_permissions(Permissions::from_mode(access.mode & 0o7777))?;
        Ok(Self::of(copy)? == Self::of(original)?)
    }

    pub(super) fn is_of_folder(&self) -> bool {
        FileType::from_raw_mode(self.mode as RawMode) == FileType::Directory
    }

    /// Where the agent lacks the right to carry something over, the file gets less access, never more.
    pub(super) fn apply(&self, file: &File) -> io::Result<()> {
        // Only root can give a file away. Others may still be able to keep its group.
        _ = fchown(file, Some(self.uid), Some(self.gid))
            .or_else(|_| fchown(file, None, Some(self.gid)));
        // The file has inherited these from the folder in which it was created.
        for name in names(file)?.iter().filter(|it| ACLS.contains(&&***it)) {
            fremovexattr(file, name)?;
        }
        for (name, value) in &self.attributes {
            let value = BASE64_STANDARD.decode(value).map_err(io::Error::other)?;
            if let Err(error) = fsetxattr(file, name, &value, XattrFlags::empty())
                && controls_access(name)
            {
                return Err(io::Error::other(format!("can't keep its {name}: {error}")));
            }
        }
        // New contents never get the setuid or setgid bit of the old ones.
        let mut mode = self.mode & if self.is_of_folder() { 0o3777 } else { 0o777 };
        if file.metadata()?.gid() != self.gid {
            // People have moved between the group and the others, so both get what both had.
            let common = mode & (mode >> 3) & 0o7;
            mode = (mode & !0o77) | (common << 3) | common;
        }
        file.set_permissions(Permissions::from_mode(mode))
    }
}

/// ACLs of all kinds are in this namespace.
fn controls_access(name: &str) -> bool {
    name.starts_with("system.")
}

fn names(file: &File) -> io::Result<Vec<String>> {
    let list = match sized(|buffer| flistxattr(file, buffer)) {
        Err(Errno::NOTSUP | Errno::NOSYS) => Vec::new(),
        list => list?,
    };
    let names = list.split(|&byte| byte == 0).filter_map(|it| str::from_utf8(it).ok());
    Ok(names.filter(|it| !it.is_empty()).map(Into::into).collect())
}

/// Tries a small buffer, and then one of Linux's `XATTR_SIZE_MAX`.
fn sized(call: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    let attempt = |size| {
        let mut buffer = vec![0; size];
        let size = call(&mut buffer)?;
        buffer.truncate(size);
        Ok(buffer)
    };
    attempt(256).or_else(|error| if error == Errno::RANGE { attempt(64 << 10) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_whose_group_cannot_be_kept_gives_nobody_more_access() {
        let file = tempfile::tempfile().unwrap();
        for (mode, expected) in [(0o640, 0o600), (0o604, 0o600), (0o664, 0o644), (0o644, 0o644)] {
            // Not even root can give a file the group -1.
            let access = Access { gid: u32::MAX, mode, ..Access::of(&file).unwrap() };
            access.apply(&file).unwrap();
            assert_eq!(file.metadata().unwrap().mode() & 0o777, expected, "{mode:o}");
        }
    }
}
