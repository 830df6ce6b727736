//! What the audit log is told of one connection. It never knows who reads it.

use bytes::Bytes;

use super::{Connection, LENGTH};
use crate::server::audit::{Asked, Record, Result};
use crate::wire::{ErrorCode, OpCode};

impl Connection {
    /// What is to be remembered of a request for the audit log.
    pub(super) fn audited(&self, op: Option<OpCode>, body: &Bytes) -> Option<Box<Asked>> {
        if !self.context.audit.is_on() {
            return None;
        }
        Asked::of(op?, body).map(Box::new)
    }

    /// A change was answered with this frame.
    pub(super) fn audit_answer(&self, asked: Option<&Asked>, frame: &[u8]) {
        let Some(asked) = asked else { return };
        let reply = Bytes::copy_from_slice(frame.get(LENGTH..).unwrap_or_default());
        for record in asked.answered(&reply, |operation, result| self.record(operation, result)) {
            self.context.audit.tell(|| record);
        }
    }

    /// A change was refused here.
    pub(super) fn audit_refusal(&self, asked: Option<&Asked>, code: ErrorCode) {
        if let Some(asked) = asked {
            self.context.audit.tell(|| asked.refused(code, |operation, result| self.record(operation, result)));
        }
    }

    /// Changes whose answers will not come: they may have been made.
    pub(super) fn audit_unanswered(&self) {
        for asked in self.line.at_member_audited() {
            for record in asked.unanswered(|operation, result| self.record(operation, result)) {
                self.context.audit.tell(|| record);
            }
        }
    }

    /// Somebody has proved to be `name`, or wanted to.
    pub(super) fn audit_login(&self, scheme: &str, name: &str, err: ErrorCode) {
        let result = if err == ErrorCode::Ok { Result::Success } else { Result::Failure(err) };
        self.context.audit.tell(|| self.record("login", result).identity(scheme, name));
    }

    fn record(&self, operation: &'static str, result: Result) -> Record {
        Record::of(self.session, &self.ids, self.handle.remote.ip(), operation, result)
    }
}
