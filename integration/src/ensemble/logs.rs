//! The committed transactions of an ensemble, collected from its members' logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use menagerie_core::storage::{Disk, LogIterator, RealDisk};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::TxnRecord;

use super::{Ensemble, Member};
use crate::TestResult;

/// The longest transaction read from a log, in bytes.
const MOST_READ: usize = 16 << 20;

/// The transactions of all members' logs, each with the member in whose log it was found first.
#[derive(Debug, Default)]
pub struct Logs(BTreeMap<Zxid, (i64, TxnRecord)>);

impl Logs {
    /// Reads what a member has logged from `from` to `to`. Two members that disagree are an error.
    fn read(&mut self, member: &Member, from: Zxid, to: Zxid) -> TestResult {
        let (id, disk): (i64, Arc<dyn Disk>) = (member.place().id, Arc::new(RealDisk));
        let mut entries = LogIterator::from_zxid(&disk, &member.version_dir(), from, MOST_READ)?;
        while let Some(entry) = entries.next_entry()? {
            let record = entry.decode()?;
            let zxid = record.header.zxid;
            if zxid <= to {
                let (first, known) = self.0.entry(zxid).or_insert_with(|| (id, record.clone()));
                if *known != record {
                    return Err(format!("{zxid} is {known:?} in the log of {first}, {record:?} in that of {id}").into());
                }
            }
            // What comes then may be half written.
            if zxid >= to {
                break;
            }
        }
        Ok(())
    }

    /// Reads what is new and applied, that is, committed. Later it may be gone: a member that receives a snapshot drops its logs.
    pub fn read_on(&mut self, ensemble: &Ensemble) -> TestResult {
        let from = self.0.keys().next_back().copied().unwrap_or(Zxid::ZERO);
        for member in ensemble.members() {
            if let Some(health) = member.health() {
                self.read(member, from, health.zxid)?;
            }
        }
        Ok(())
    }

    /// The transactions that were read, oldest first.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &TxnRecord> {
        self.0.values().map(|(_, record)| record)
    }

    /// Stops all members, reads everything that they have, and returns all transactions. A gap is an error.
    pub fn finish(mut self, ensemble: &mut Ensemble) -> TestResult<Vec<TxnRecord>> {
        for id in ensemble.ids() {
            ensemble.member_mut(id).terminate()?;
            self.read(ensemble.member(id), Zxid::ZERO, Zxid(i64::MAX))?;
        }
        let mut before = Zxid::ZERO;
        for zxid in self.0.keys() {
            let follows = if zxid.epoch() == before.epoch() { zxid.0 == before.0 + 1 } else { zxid.counter() == 1 };
            if !follows {
                return Err(format!("no log has what is between {before} and {zxid}").into());
            }
            before = *zxid;
        }
        Ok(self.0.into_values().map(|(_, record)| record).collect())
    }
}
