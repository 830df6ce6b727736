//! The operating-system user that runs this process.

use std::fs;

/// The OS user that this process runs as.
pub(crate) struct OsUser {
    pub(crate) name: String,
    pub(crate) home: String,
}

impl OsUser {
    pub(crate) fn current() -> Option<Self> {
        let status = fs::read_to_string("/proc/self/status").ok()?;
        let id = status.lines().find_map(|line| line.strip_prefix("Uid:")?.split_whitespace().next())?;
        let users = fs::read_to_string("/etc/passwd").ok()?;
        users.lines().find_map(|line| Self::from_passwd_line(line, id))
    }

    /// Parses a line of `/etc/passwd`. Returns `None` unless its UID is `id`.
    fn from_passwd_line(line: &str, id: &str) -> Option<Self> {
        let mut fields = line.split(':');
        let name = fields.next()?.to_owned();
        let home = (fields.nth(1)? == id).then(|| fields.nth(2))??.to_owned();
        Some(OsUser { name, home })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwd_line_is_matched_by_uid() {
        let line = "daemon:x:1:7:daemon,,:/usr/sbin:/bin/sh";
        let user = OsUser::from_passwd_line(line, "1").map(|user| (user.name, user.home));
        assert_eq!(user, Some(("daemon".to_owned(), "/usr/sbin".to_owned())));
        assert!(OsUser::from_passwd_line(line, "7").is_none() && OsUser::from_passwd_line("daemon:x", "1").is_none());
    }
}
