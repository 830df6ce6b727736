//! The script syntax: parses inputs and formats outputs.

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::{ConfiguredMember, EnsembleConfig, MemberVotingRole};
use menagerie_core::wire::quorum::{
    ForwardedRequest, LearnerInfo, PROTOCOL_VERSION, ServerState, SessionTouch, VoteNotification, ZabPacket,
    version_flags,
};
use menagerie_core::zab::{LogEntry, ZabDiskWrite, ZabInput, ZabOutput, ZabRole};

/// The whitespace-separated tokens of one script line.
pub(crate) struct ZabScriptLineTokens<'a>(std::str::SplitWhitespace<'a>);

impl<'a> ZabScriptLineTokens<'a> {
    pub(crate) fn new(line: &'a str) -> Self {
        ZabScriptLineTokens(line.split_whitespace())
    }

    pub(crate) fn try_next(&mut self) -> Option<&'a str> {
        self.0.next()
    }

    pub(crate) fn next(&mut self) -> &'a str {
        self.0.next().expect("script line is missing a token")
    }

    pub(crate) fn number(&mut self) -> u64 {
        self.next().parse().unwrap()
    }

    fn id(&mut self) -> i64 {
        self.number() as i64
    }

    fn zxid(&mut self) -> Zxid {
        zxid(self.next())
    }

    fn epoch(&mut self) -> Zxid {
        // A ZooKeeper member that has lost its data reports epoch -1.
        Zxid::new(self.next().parse::<i64>().unwrap() as u32, 0)
    }

    fn fingerprint(&mut self) -> Option<Bytes> {
        self.try_next().map(|word| Bytes::from(word.to_owned()))
    }

    fn payload(&mut self) -> Bytes {
        Bytes::from(self.next().to_owned())
    }
}

/// Parses a zxid written as `epoch:counter` or `-1`.
pub(crate) fn zxid(word: &str) -> Zxid {
    if word == "-1" {
        return Zxid(-1);
    }
    let (epoch, counter) = word.split_once(':').unwrap();
    Zxid::new(epoch.parse().unwrap(), counter.parse().unwrap())
}

fn show(zxid: Zxid) -> String {
    if zxid.0 < 0 { zxid.0.to_string() } else { format!("{}:{}", zxid.epoch(), zxid.counter()) }
}

/// Parses a reconfig payload such as `members:1,2,4o`, where the suffix `o` marks an observer.
pub(crate) fn members(payload: &Bytes) -> Option<EnsembleConfig> {
    let text = std::str::from_utf8(payload).ok()?.strip_prefix("members:")?;
    let line = |id: &str| match id.strip_suffix('o') {
        Some(id) => format!("server.{id}=host{id}:1:2:observer"),
        None => format!("server.{id}=host{id}:1:2"),
    };
    text.split(',').map(line).collect::<Vec<_>>().join("\n").parse().ok()
}

fn show_members(ensemble: &EnsembleConfig) -> String {
    format!("{} since {}", show_ids(ensemble), show(Zxid(ensemble.version)))
}

fn show_ids(ensemble: &EnsembleConfig) -> String {
    let show_one = |(id, member): (&i64, &ConfiguredMember)| match member.role {
        MemberVotingRole::Participant => id.to_string(),
        MemberVotingRole::Observer => format!("{id}o"),
    };
    let ids: Vec<String> = ensemble.members.iter().map(show_one).collect();
    ids.join(",")
}

pub(crate) fn input(word: &str, tokens: &mut ZabScriptLineTokens<'_>) -> ZabInput {
    match word {
        "tick" => ZabInput::Tick,
        "resign" => ZabInput::Resign,
        "damaged" => ZabInput::Damaged { reason: "a test says so".to_owned() },
        "notification" => {
            let from = tokens.id();
            ZabInput::Notification { from, notification: notification(tokens) }
        }
        "up" => ZabInput::ElectionLinkUp { peer: tokens.id() },
        "down" => ZabInput::ElectionLinkDown { peer: tokens.id() },
        "accepted" => ZabInput::Accepted { link: tokens.number() },
        "connected" => ZabInput::Connected { link: tokens.number(), leader: tokens.id() },
        "refused" => ZabInput::ConnectFailed { leader: tokens.id() },
        "closed" => ZabInput::LinkClosed { link: tokens.number() },
        "activity" => ZabInput::LinkActivity { link: tokens.number() },
        "flushed" => ZabInput::Flushed { link: tokens.number() },
        "snapshot-config" => {
            let (link, members) = (tokens.number(), config(tokens.next()));
            ZabInput::SnapshotMembers { link, members: parse_config(&members) }
        }
        "no-history" => ZabInput::NoHistory { link: tokens.number() },
        "history" => {
            let link = tokens.number();
            let entry = |word| LogEntry { zxid: zxid(word), payload: Bytes::from_static(b"read") };
            ZabInput::History { link, entries: std::iter::from_fn(|| tokens.try_next()).map(entry).collect() }
        }
        "snapshot-conflicts" => ZabInput::SnapshotConflicts { link: tokens.number() },
        "snapshot" => ZabInput::SnapshotReceived { link: tokens.number() },
        "touched" => ZabInput::Touched(vec![SessionTouch { session: tokens.id(), timeout_ms: tokens.id() as i32 }]),
        "forward" => ZabInput::Forward(request(tokens)),
        "revalidate" => ZabInput::Revalidate { session: tokens.id(), timeout_ms: tokens.id() as i32 },
        "reply-sync" => ZabInput::AnswerSync { link: tokens.try_next().map(|link| link.parse().unwrap()) },
        "probe" => ZabInput::Probe,
        "reply-revalidate" => ZabInput::SessionRevalidated {
            link: tokens.number(),
            session: tokens.id(),
            valid: tokens.next() == "valid",
        },
        "packet" => {
            let link = tokens.number();
            ZabInput::Packet { link, packet: packet(tokens) }
        }
        other => panic!("unknown input {other}"),
    }
}

/// Parses a notification such as `looking 3 1:2 round 4 epoch 1`.
fn notification(tokens: &mut ZabScriptLineTokens<'_>) -> VoteNotification {
    let state = match tokens.next() {
        "looking" => ServerState::Looking,
        "following" => ServerState::Following,
        "leading" => ServerState::Leading,
        _ => ServerState::Observing,
    };
    let (leader, zxid) = (tokens.id(), tokens.zxid());
    tokens.next();
    let round = tokens.id();
    tokens.next();
    let peer_epoch = tokens.id();
    let config = tokens.try_next().map_or_default(config);
    VoteNotification { state, leader, zxid, round, peer_epoch, version: VoteNotification::VERSION, config }
}

/// Parses a configuration such as `1:5=1,2,4o`: its version, then its members.
fn config(word: &str) -> Bytes {
    let (version, ids) = word.split_once('=').unwrap();
    let ensemble = members(&Bytes::from(format!("members:{ids}"))).unwrap();
    EnsembleConfig { version: zxid(version).0, ..ensemble }.to_string().into()
}

fn parse_config(config: &Bytes) -> EnsembleConfig {
    std::str::from_utf8(config).unwrap().parse().unwrap()
}

/// Formats a configuration. The script's initial, unversioned configuration is omitted.
fn show_config(config: Option<&Bytes>) -> String {
    let newer = config.map(parse_config).filter(|members| members.version != 0);
    newer.map_or_default(|members| format!(" with {}", show_members(&members)))
}

fn request(tokens: &mut ZabScriptLineTokens<'_>) -> ForwardedRequest {
    ForwardedRequest {
        session: tokens.id(),
        cxid: tokens.id() as i32,
        op: tokens.id() as i32,
        body: Bytes::new(),
        ids: None,
    }
}

/// Parses `3 1 1:5`: the server id, the accepted epoch and, optionally, the version of the learner's active
/// configuration. `static-donor` after the version means that it lacks `reconfigEnabled` and offers its history.
/// `disputes` means that its tree differs from the leader's, and `menagerie` that it does not run ZooKeeper.
fn learner_info(tokens: &mut ZabScriptLineTokens<'_>) -> (LearnerInfo, Zxid) {
    let (server_id, zxid) = (tokens.id(), tokens.epoch());
    let config_version = tokens.try_next().map_or(0, |version| self::zxid(version).0);
    let flags = match tokens.try_next() {
        Some("static") => version_flags::IGNORES_RECONFIG,
        Some("static-donor") => version_flags::IGNORES_RECONFIG | version_flags::OFFERS_HISTORY,
        Some("disputes") => version_flags::DISPUTES_LEADER,
        Some("menagerie") => version_flags::RUNS_MENAGERIE,
        _ => 0,
    };
    (LearnerInfo { server_id, protocol_version: PROTOCOL_VERSION | flags, config_version }, zxid)
}

fn packet(tokens: &mut ZabScriptLineTokens<'_>) -> ZabPacket {
    match tokens.next() {
        "FOLLOWERINFO" => {
            let (info, zxid) = learner_info(tokens);
            ZabPacket::FollowerInfo { zxid, info }
        }
        "OBSERVERINFO" => {
            let (info, zxid) = learner_info(tokens);
            ZabPacket::ObserverInfo { zxid, info }
        }
        "LEADERINFO" => {
            let zxid = tokens.epoch();
            let flags = if tokens.try_next() == Some("reconfig") { version_flags::APPLIES_RECONFIG } else { 0 };
            ZabPacket::LeaderInfo { zxid, protocol_version: PROTOCOL_VERSION | flags }
        }
        "ACKEPOCH" => ZabPacket::AckEpoch {
            zxid: tokens.zxid(),
            current_epoch: tokens.try_next().map(|word| word.parse().unwrap()),
        },
        "DIFF" => ZabPacket::Diff { zxid: tokens.zxid(), fingerprint: tokens.fingerprint() },
        "TRUNC" => ZabPacket::Trunc { zxid: tokens.zxid(), fingerprint: tokens.fingerprint() },
        "SNAP" => ZabPacket::Snap { zxid: tokens.zxid() },
        "NEWLEADER" => ZabPacket::NewLeader { zxid: tokens.epoch(), config: tokens.try_next().map(config) },
        "UPTODATE" => ZabPacket::UpToDate,
        "PROPOSAL" => ZabPacket::Proposal { zxid: tokens.zxid(), payload: tokens.payload() },
        "INFORM" => ZabPacket::Inform { zxid: tokens.zxid(), payload: tokens.payload() },
        "COMMITANDACTIVATE" => ZabPacket::CommitAndActivate { zxid: tokens.zxid(), designated_leader: tokens.id() },
        "INFORMANDACTIVATE" => {
            let (zxid, designated_leader) = (tokens.zxid(), tokens.id());
            ZabPacket::InformAndActivate { zxid, designated_leader, payload: tokens.payload() }
        }
        "COMMIT" => ZabPacket::Commit { zxid: tokens.zxid() },
        "ACK" => ZabPacket::Ack { zxid: tokens.zxid() },
        "PING" => ZabPacket::Ping {
            zxid: tokens.zxid(),
            touches: tokens.try_next().map(|word| vec![SessionTouch { session: word.parse().unwrap(), timeout_ms: 1 }]),
        },
        "SYNC" => ZabPacket::Sync,
        "REQUEST" => ZabPacket::Request(request(tokens)),
        "REVALIDATE" => ZabPacket::Revalidate { session: tokens.id(), timeout_ms: tokens.id() as i32 },
        "REVALIDATED" => ZabPacket::Revalidated { session: tokens.id(), valid: tokens.next() == "valid" },
        other => panic!("unknown packet {other}"),
    }
}

fn show_packet(packet: &ZabPacket) -> String {
    let text = |payload: &Bytes| String::from_utf8_lossy(payload).into_owned();
    match packet {
        ZabPacket::Request(request) => format!("REQUEST {} {} {}", request.session, request.cxid, request.op),
        ZabPacket::Proposal { zxid, payload } => format!("PROPOSAL {} {}", show(*zxid), text(payload)),
        ZabPacket::Ack { zxid } => format!("ACK {}", show(*zxid)),
        ZabPacket::Commit { zxid } => format!("COMMIT {}", show(*zxid)),
        ZabPacket::Ping { zxid, touches } => format!("PING {} {touches:?}", show(*zxid)),
        ZabPacket::Revalidate { session, timeout_ms } => format!("REVALIDATE {session} {timeout_ms}"),
        ZabPacket::Revalidated { session, valid } => format!("REVALIDATED {session} {valid}"),
        ZabPacket::Sync => "SYNC".to_owned(),
        ZabPacket::Inform { zxid, payload } => format!("INFORM {} {}", show(*zxid), text(payload)),
        ZabPacket::CommitAndActivate { zxid, designated_leader } => {
            format!("COMMITANDACTIVATE {} {designated_leader}", show(*zxid))
        }
        ZabPacket::InformAndActivate { zxid, designated_leader, payload } => {
            format!("INFORMANDACTIVATE {} {designated_leader} {}", show(*zxid), text(payload))
        }
        ZabPacket::NewLeader { zxid, config } => format!("NEWLEADER {}{}", zxid.epoch(), show_config(config.as_ref())),
        ZabPacket::FollowerInfo { zxid, info } => format!("FOLLOWERINFO {} {}", info.server_id, zxid.epoch()),
        ZabPacket::ObserverInfo { zxid, info } => format!("OBSERVERINFO {} {}", info.server_id, zxid.epoch()),
        ZabPacket::UpToDate => "UPTODATE".to_owned(),
        ZabPacket::Diff { zxid, .. } => format!("DIFF {}", show(*zxid)),
        ZabPacket::Trunc { zxid, .. } => format!("TRUNC {}", show(*zxid)),
        ZabPacket::LeaderInfo { zxid, .. } => format!("LEADERINFO {}", zxid.epoch()),
        ZabPacket::AckEpoch { zxid, current_epoch } => format!("ACKEPOCH {} {current_epoch:?}", show(*zxid)),
        other @ (ZabPacket::Snap { .. } | ZabPacket::Digest { .. }) => format!("{other:?}"),
    }
}

pub(crate) fn output(output: &ZabOutput) -> String {
    let text = |payload: &Bytes| String::from_utf8_lossy(payload).into_owned();
    match output {
        ZabOutput::Persist { seq, write } => match write {
            ZabDiskWrite::AcceptedEpoch(epoch) => format!("persist {seq}: acceptedEpoch {epoch}"),
            ZabDiskWrite::HistoryLost { .. } => format!("persist {seq}: history lost"),
            ZabDiskWrite::CurrentEpoch(epoch) => format!("persist {seq}: currentEpoch {epoch}"),
            ZabDiskWrite::Append { zxid, payload } => {
                format!("persist {seq}: append {} {}", show(*zxid), text(payload))
            }
            ZabDiskWrite::Truncate { to } => format!("persist {seq}: truncate to {}", show(*to)),
            ZabDiskWrite::InstallSnapshot { link, zxid } => {
                format!("persist {seq}: install the snapshot of link {link} at {}", show(*zxid))
            }
        },
        ZabOutput::Notify { to, notification } => {
            let VoteNotification { state, leader, zxid, round, peer_epoch, .. } = notification;
            format!("notify {to}: {state:?} {leader} {} round {round} epoch {peer_epoch}", show(*zxid))
        }
        ZabOutput::Connect { leader } => format!("connect {leader}"),
        ZabOutput::Send { link, packet } => format!("send {link}: {}", show_packet(packet)),
        ZabOutput::SendSnapshot { link, zxid } => format!("send {link}: SNAP {} with snapshot", show(*zxid)),
        ZabOutput::ReadHistory { link, after, through, begun, .. } => {
            let begun = if *begun { ", DIFF in progress" } else { "" };
            format!("read log for {link} after {} through {}{begun}", show(*after), show(*through))
        }
        ZabOutput::Flush { link } => format!("flush {link}"),
        ZabOutput::SetReading { link, on } => {
            format!("{} {link}", if *on { "resume reading" } else { "pause reading" })
        }
        ZabOutput::Disconnect { link } => format!("disconnect {link}"),
        ZabOutput::Committed { zxid, payload } => format!("committed {} {}", show(*zxid), text(payload)),
        ZabOutput::Reachable(members) => format!("reachable: {}", show_ids(members)),
        ZabOutput::MembersProposed(members) => format!("config proposed: {}", show_members(members)),
        ZabOutput::Activated(members) => format!("config activated: {}", show_members(members)),
        ZabOutput::RoleChanged(role) => match role {
            ZabRole::Looking => "looking".to_owned(),
            ZabRole::Leading { epoch } => format!("leading in epoch {epoch}"),
            ZabRole::Following { leader, epoch } => format!("following {leader} in epoch {epoch}"),
            ZabRole::Observing { leader, epoch } => format!("observing {leader} in epoch {epoch}"),
        },
        ZabOutput::ForwardedRequest { link, request } => {
            format!("request from link {link}: {} {} {}", request.session, request.cxid, request.op)
        }
        ZabOutput::SessionsTouched(touches) => {
            format!("touched {:?}", touches.iter().map(|touch| touch.session).collect::<Vec<_>>())
        }
        ZabOutput::RevalidateSession { link, session, .. } => format!("revalidate session {session} for link {link}"),
        ZabOutput::SessionRevalidated { session, valid } => format!("session {session} is valid: {valid}"),
        ZabOutput::Synced => "synced".to_owned(),
        ZabOutput::ProbeAnswered => "probe answered".to_owned(),
        ZabOutput::Resigned => "resigned".to_owned(),
        ZabOutput::DigestRequested { .. } | ZabOutput::TreeDigestVerdict { .. } | ZabOutput::UnconfirmedCopy(_) => {
            format!("{output:?}")
        }
    }
}
