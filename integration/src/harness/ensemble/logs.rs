//! The committed transactions of an ensemble, collected from its members' logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use menagerie_core::storage::{Disk, LogIterator, RealDisk};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::TxnRecord;

use super::{MemberProcess, ProcessEnsemble};
use crate::TestResult;

/// Maximum size of a transaction read from a log, in bytes.
const MAX_TXN_BYTES: usize = 16 << 20;

/// The union of the members' transaction logs. Each transaction is stored with the id of the first member in whose log
/// it was found.
#[derive(Debug, Default)]
pub struct MergedEnsembleTxnLog(BTreeMap<Zxid, (i64, TxnRecord)>);

impl MergedEnsembleTxnLog {
    /// Reads the member's transactions from zxid `from` through `to`. Fails if one differs from another member's
    /// transaction with the same zxid.
    fn read(&mut self, member: &MemberProcess, from: Zxid, to: Zxid) -> TestResult {
        let (id, disk): (i64, Arc<dyn Disk>) = (member.spec().id, Arc::new(RealDisk));
        let mut entries = LogIterator::from_zxid(&disk, &member.version_dir(), from, MAX_TXN_BYTES)?;
        while let Some(entry) = entries.next_entry()? {
            let record = entry.decode()?;
            let zxid = record.header.zxid;
            if zxid <= to {
                let (first, known) = self.0.entry(zxid).or_insert_with(|| (id, record.clone()));
                if *known != record {
                    return Err(format!(
                        "transaction {zxid} differs: member {first} has {known:?}, member {id} has {record:?}"
                    )
                    .into());
                }
            }
            // Entries after `to` may be only partly written.
            if zxid >= to {
                break;
            }
        }
        Ok(())
    }

    /// Reads the transactions that were applied, and therefore committed, since the last call. Skips members that are
    /// not serving. Call it regularly: a member that receives a snapshot deletes its logs.
    pub fn read_new(&mut self, ensemble: &ProcessEnsemble) -> TestResult {
        let from = self.0.keys().next_back().copied().unwrap_or(Zxid::ZERO);
        for member in ensemble.members() {
            if let Some(health) = member.health() {
                self.read(member, from, health.zxid)?;
            }
        }
        Ok(())
    }

    /// Returns the transactions read so far, oldest first.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &TxnRecord> {
        self.0.values().map(|(_, record)| record)
    }

    /// Stops all members, reads their complete logs, and returns all transactions. Fails if there is a gap in the
    /// zxids.
    pub fn finish(mut self, ensemble: &mut ProcessEnsemble) -> TestResult<Vec<TxnRecord>> {
        for id in ensemble.ids() {
            ensemble.member_mut(id).terminate()?;
            self.read(ensemble.member(id), Zxid::ZERO, Zxid(i64::MAX))?;
        }
        let mut previous = Zxid::ZERO;
        for zxid in self.0.keys() {
            let follows = if zxid.epoch() == previous.epoch() { zxid.0 == previous.0 + 1 } else { zxid.counter() == 1 };
            if !follows {
                return Err(format!("the transactions between {previous} and {zxid} are missing from all logs").into());
            }
            previous = *zxid;
        }
        Ok(self.0.into_values().map(|(_, record)| record).collect())
    }
}
