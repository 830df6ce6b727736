//! Mixed ensembles of Menagerie and ZooKeeper members. Each layout fixes which software leads. Clients connect to a
//! member that runs the other software, so that their writes pass through both.

use std::io;

use super::ensemble::{MemberProcess, ProcessEnsemble, ProcessEnsembleBuilder};
use super::software::ServerSoftware;

/// The composition of a mixed ensemble. Each member is one letter: `o` for Menagerie, `t` for ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MixedEnsembleLayout {
    /// The voting members in id order: `o` for Menagerie, `t` for ZooKeeper.
    pub voters: &'static str,
    /// The observers, whose ids follow the voters' ids.
    pub observers: &'static str,
    /// The letter of the software that must lead.
    pub leader: char,
}

/// Every mix of three voters with either software leading, plus the two layouts with one observer of the other
/// software. The member with the highest id usually wins the first election, so the intended leader is the last voter.
pub const MIXED_LAYOUTS: [MixedEnsembleLayout; 6] = [
    MixedEnsembleLayout { voters: "tto", observers: "", leader: 'o' },
    MixedEnsembleLayout { voters: "ott", observers: "", leader: 't' },
    MixedEnsembleLayout { voters: "too", observers: "", leader: 'o' },
    MixedEnsembleLayout { voters: "oot", observers: "", leader: 't' },
    MixedEnsembleLayout { voters: "ttt", observers: "o", leader: 't' },
    MixedEnsembleLayout { voters: "ooo", observers: "t", leader: 'o' },
];

/// Menagerie and ZooKeeper, both ready to start.
#[derive(Clone, Debug)]
pub struct MenagerieAndZooKeeperSoftware {
    /// Menagerie, the letter `o` in a layout.
    pub menagerie: ServerSoftware,
    /// ZooKeeper, the letter `t` in a layout.
    pub zookeeper: ServerSoftware,
}

impl MenagerieAndZooKeeperSoftware {
    /// Finds both servers. Prints a skip notice and returns `None` if ZooKeeper is not installed (see
    /// [`super::requirement`]).
    pub fn find() -> io::Result<Option<Self>> {
        let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(None) };
        Ok(Some(MenagerieAndZooKeeperSoftware { menagerie: ServerSoftware::menagerie()?, zookeeper }))
    }

    /// Returns a builder with one member for each of `letters`.
    pub fn builder(&self, letters: &str) -> io::Result<ProcessEnsembleBuilder> {
        let software = |letter| if letter == 'o' { self.menagerie.clone() } else { self.zookeeper.clone() };
        ProcessEnsembleBuilder::new(&letters.chars().map(software).collect::<Vec<_>>())
    }
}

/// Returns the layout letter of a member's software.
pub fn letter(member: &MemberProcess) -> char {
    match member.software() {
        ServerSoftware::Menagerie(_) => 'o',
        ServerSoftware::ZooKeeper(_) => 't',
    }
}

impl MixedEnsembleLayout {
    /// Returns the name used in messages.
    pub fn name(&self) -> String {
        let observers = if self.observers.is_empty() { String::new() } else { format!("+{}", self.observers) };
        format!("{}{observers} led by {}", self.voters, self.leader)
    }

    /// Returns a builder for an ensemble with this layout.
    pub fn builder(&self, pair: &MenagerieAndZooKeeperSoftware) -> io::Result<ProcessEnsembleBuilder> {
        let letters = [self.voters, self.observers].concat();
        let mut builder = pair.builder(&letters)?;
        for id in self.voters.len() + 1..=letters.len() {
            builder = builder.observer(id as i64);
        }
        Ok(builder)
    }

    /// Starts the ensemble and ensures that the intended software leads.
    pub fn start(&self, builder: ProcessEnsembleBuilder) -> io::Result<ProcessEnsemble> {
        let mut ensemble = builder.start()?;
        self.ensure_leader(&mut ensemble)?;
        Ok(ensemble)
    }

    /// Restarts the leader until the elected one runs the intended software, and returns its id. Fails after ten
    /// restarts.
    pub fn ensure_leader(&self, ensemble: &mut ProcessEnsemble) -> io::Result<i64> {
        for _ in 0..10 {
            let leader = ensemble.wait_until_all_serve()?;
            if letter(ensemble.member(leader)) == self.leader {
                return Ok(leader);
            }
            ensemble.member_mut(leader).terminate()?;
            ensemble.wait_for_leader()?;
            ensemble.member_mut(leader).start()?;
            ensemble.wait_until_serving(leader)?;
        }
        Err(io::Error::other(format!("{}: the intended software never won an election", self.name())))
    }

    /// Returns a member for clients to connect to: one that runs different software from the leader, preferably an
    /// observer.
    pub fn client_member(&self, ensemble: &ProcessEnsemble) -> io::Result<i64> {
        let leader = ensemble.leader();
        let others = ensemble.members().iter().rev().filter(|member| Some(member.spec().id) != leader);
        let mut ids = others.filter(|member| letter(member) != self.leader).map(|member| member.spec().id);
        ids.next().ok_or_else(|| {
            io::Error::other(format!("{}: no learner runs different software from the leader", self.name()))
        })
    }
}
