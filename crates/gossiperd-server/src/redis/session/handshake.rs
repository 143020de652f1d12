//! The commands that set up a connection: its token, its protocol, and its name.

use super::Session;
use super::describe::PROTOCOL_LEVEL;
use crate::guard::{Caller, note_wrong_token};
use crate::redis::Cut;
use crate::redis::commands::{is, quote};
use crate::redis::parse::integer;
use crate::redis::reply::Protocol;

/// The connection's lease covers a name of this size.
const NAME_MAX: usize = 1_024;

pub(super) const BAD_OPTION: &str = "ERR Syntax error in HELLO option";

impl Session {
    /// Without tokens, every client is admitted from the start.
    pub(in crate::redis) fn begin(&mut self) -> Result<(), String> {
        match self.outlet.client.shared.guard.caller_with(None) {
            Some(caller) => self.accept(caller),
            None => Ok(()),
        }
    }

    pub(super) fn auth(&mut self, arguments: &[&[u8]]) -> Result<(), String> {
        match arguments {
            [_] if !self.outlet.client.shared.guard.has_tokens() => Err(
                "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?"
                    .into(),
            ),
            [token] | [_, token] => self.log_in(token).map(|()| self.ok()),
            _ => Err("ERR syntax error".into()),
        }
    }

    pub(super) fn hello(&mut self, arguments: &[&[u8]]) -> Result<(), String> {
        let protocol = match arguments.first().map(|version| integer(version)) {
            None => self.outlet.protocol(),
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return Err("NOPROTO unsupported protocol version".into()),
            Some(None) => {
                return Err("ERR Protocol version is not an integer or out of range".into());
            }
        };
        let (mut options, mut token, mut name) =
            (arguments.get(1..).unwrap_or_default(), None, None);
        loop {
            match options {
                [] => break,
                [option, _, word, rest @ ..] if is(option, "auth") => {
                    (token, options) = (Some(word), rest)
                }
                [option, word, rest @ ..] if is(option, "setname") => {
                    check_name(word)?;
                    (name, options) = (Some(word), rest);
                }
                [option, ..] => {
                    return Err(format!("{BAD_OPTION} '{}'", quote(option)));
                }
            }
        }
        if let Some(token) = token {
            self.log_in(token)?;
        }
        if self.is_stranger() {
            return Err("NOAUTH HELLO must be called with the client already authenticated, otherwise \
                        the HELLO AUTH <user> <pass> option can be used to authenticate the client and \
                        select the RESP protocol version at the same time"
                .into());
        }
        if let Some(name) = name {
            self.set_name(name)?;
        }
        self.outlet.switch(protocol, |reply| {
            reply.map(7).bulk("server").bulk("gossiper").bulk("version").bulk(PROTOCOL_LEVEL);
            reply
                .bulk("proto")
                .integer(protocol.version())
                .bulk("id")
                .integer(self.outlet.client.id);
            reply
                .bulk("mode")
                .bulk("standalone")
                .bulk("role")
                .bulk("master")
                .bulk("modules")
                .array(0);
        });
        Ok(())
    }

    /// The last token keeps paying for the connection, until another one does or it times out.
    pub(super) fn reset(&mut self) {
        self.subscriber.clear();
        (self.name, self.is_discarding) = (None, false);
        if self.outlet.client.shared.guard.has_tokens() {
            self.set_caller(None);
        }
        self.outlet.switch(Protocol::Resp2, |reply| _ = reply.status("RESET"));
    }

    pub(super) fn set_name(&mut self, name: &[u8]) -> Result<(), String> {
        check_name(name)?;
        self.name = if name.is_empty() { None } else { Some(name.into()) };
        Ok(())
    }

    /// After an error, the connection keeps its token.
    fn log_in(&mut self, token: &[u8]) -> Result<(), String> {
        let client = &self.outlet.client;
        let Some(caller) = client.shared.guard.caller_with(str::from_utf8(token).ok()) else {
            note_wrong_token(client.peer);
            return Err("WRONGPASS invalid username-password pair or user is disabled.".into());
        };
        self.accept(caller)
    }

    fn accept(&mut self, caller: Caller) -> Result<(), String> {
        self.budget.assign(&caller)?;
        self.set_caller(Some(caller));
        Ok(())
    }

    fn set_caller(&mut self, caller: Option<Caller>) {
        self.revoker = Default::default();
        if let Some(caller) =
            caller.clone().filter(|_| self.outlet.client.shared.guard.has_tokens())
        {
            let outlet = self.outlet.clone();
            self.revoker.spawn(async move {
                caller.changed().await;
                outlet.cut(Cut::Token);
            });
        }
        self.publisher.set_author(caller.as_ref().and_then(Caller::name));
        self.outlet.set_caller(caller.clone());
        self.caller = caller;
    }
}

fn check_name(name: &[u8]) -> Result<(), String> {
    if name.len() > NAME_MAX {
        return Err(format!("ERR a client's name has at most {NAME_MAX} bytes"));
    }
    check_printable("Client names", name)
}

fn check_printable(what: &str, text: &[u8]) -> Result<(), String> {
    if text.iter().all(u8::is_ascii_graphic) {
        return Ok(());
    }
    Err(format!("ERR {what} cannot contain spaces, newlines or special characters."))
}

/// No command shows a client's library, so the node doesn't keep it.
pub(super) fn check_info(attribute: &[u8], value: &[u8]) -> Result<(), String> {
    if !is(attribute, "lib-name") && !is(attribute, "lib-ver") {
        return Err(format!("ERR Unrecognized option '{}'", quote(attribute)));
    }
    check_printable(&quote(attribute), value)
}

/// As in Redis, channels belong to no database. But many URLs name one, such as the default of Rails.
pub(super) fn check_database(number: &[u8]) -> Result<(), String> {
    match integer(number) {
        Some(0..16) => Ok(()),
        Some(_) => Err("ERR DB index is out of range".into()),
        None => Err("ERR value is not an integer or out of range".into()),
    }
}
