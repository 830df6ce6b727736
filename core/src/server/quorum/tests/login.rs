//! Members that log in with each other on both ports, those that do not, and the way from one to the other.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::jute::Encode;
use crate::sasl::Login;
use crate::wire::HostPort;
use crate::wire::quorum::{Greeting, LOGIN_MAGIC};

/// What a member does about logins: knows them, uses them, demands them.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Step {
    None,
    Knows,
    Uses,
    Demands,
}

fn with_logins(server_id: ServerId, ensemble: &Ensemble, step: Step, password: &'static str) -> Settings {
    let logins = (step > Step::None).then(|| {
        Arc::new(MemberLogins {
            mechanism: MemberMechanism::Passwords {
                users: [("member", "secret")].into_iter().collect(),
                login: Login::new("member", password),
            },
            dials_with_login: step >= Step::Uses,
            is_required: step >= Step::Demands,
        })
    });
    Settings { logins, ..settings(server_id, ensemble) }
}

/// Both ports of two members lead from each to the other.
async fn speak(small: Step, large: Step) {
    let network = network();
    let members = ensemble(&network, 2);
    let mut small = Watched::start(with_logins(1, &members, small, "secret")).await;
    let mut large = Watched::start(with_logins(2, &members, large, "secret")).await;
    small.quorum.notify(2, &vote(1, 1));
    large.until_input(Input::Notification { from: 1, notification: vote(1, 1) }).await;
    large.quorum.notify(1, &vote(2, 2));
    small.until_input(Input::Notification { from: 2, notification: vote(2, 2) }).await;
    let up = loop {
        small.quorum.connect(2);
        let came = small.until(|input| match input {
            Input::Connected { link, .. } => Some(Some(link)),
            // A machine that stands still for a second takes a login for silence, and what dials for one that tries again.
            Input::ConnectFailed { .. } => Some(None),
            _ => None,
        });
        if let Some(link) = came.await {
            break link;
        }
    };
    let packet = Packet::Commit { zxid: Zxid::new(1, 1) };
    small.quorum.send(up, &packet);
    small.quorum.wake();
    let came = large.until(|input| if let Input::Packet { packet, .. } = input { Some(packet) } else { None }).await;
    assert_eq!(came, packet);
}

#[tokio::test]
async fn members_understand_each_other_in_each_step_of_the_change() {
    for (small, large) in [
        (Step::None, Step::Knows),
        (Step::Knows, Step::None),
        (Step::Knows, Step::Uses),
        (Step::Uses, Step::Knows),
        (Step::Uses, Step::Demands),
        (Step::Demands, Step::Uses),
        (Step::Demands, Step::Demands),
    ] {
        speak(small, large).await;
    }
}

#[tokio::test]
async fn who_does_not_log_in_or_has_another_password_is_no_member() {
    let network = network();
    let members = ensemble(&network, 3);
    let strict = Watched::start(with_logins(1, &members, Step::Demands, "secret")).await;
    let mut stranger = Watched::start(with_logins(2, &members, Step::None, "")).await;
    let mut wrong = Watched::start(with_logins(3, &members, Step::Uses, "guessed")).await;
    for other in [&mut stranger, &mut wrong] {
        other.quorum.notify(1, &vote(2, 1));
        other.quorum.connect(1);
    }
    // Who is refused at the login never gets a connection; who does not try loses the one that it has opened.
    wrong.until_input(Input::ConnectFailed { leader: 1 }).await;
    wrong.until_input(Input::ElectionLinkDown { peer: 1 }).await;
    let link = |input| if let Input::Connected { link, .. } = input { Some(link) } else { None };
    let link = stranger.until(link).await;
    stranger.quorum.send(link, &Packet::Commit { zxid: Zxid::new(1, 1) });
    stranger.quorum.wake();
    stranger.until_input(Input::LinkClosed { link }).await;
    stranger.until_input(Input::ElectionLinkDown { peer: 1 }).await;
    strict.quorum.stop().await;
}

#[tokio::test]
async fn who_logs_in_where_no_logins_are_known_is_turned_away_at_once() {
    let network = network();
    let members = ensemble(&network, 2);
    let plain = Watched::start(with_logins(1, &members, Step::None, "")).await;
    let mut eager = Watched::start(with_logins(2, &members, Step::Uses, "secret")).await;
    eager.quorum.connect(1);
    eager.quorum.notify(1, &vote(2, 1));
    eager.until_input(Input::ConnectFailed { leader: 1 }).await;
    eager.until_input(Input::ElectionLinkDown { peer: 1 }).await;
    plain.quorum.stop().await;
}

/// The bytes are those of 3.8.0: the greeting comes first on the election port, and the login before all on the quorum port.
#[tokio::test]
async fn a_login_begins_with_its_number() {
    let network = network();
    let _member = Watched::start(with_logins(1, &ensemble(&network, 1), Step::Demands, "secret")).await;
    let address = HostPort { host: format!("{network}.9"), port: ELECTION_PORT };
    let greeting = Greeting { server_id: 9, addresses: vec![address], multi_address: false }.to_bytes();
    for (port, before) in [(ELECTION_PORT, greeting), (QUORUM_PORT, bytes::Bytes::new())] {
        let mut stream = TcpStream::connect(format!("{network}.1:{port}")).await.unwrap();
        stream.write_all(&before).await.unwrap();
        stream.write_all(&[&LOGIN_MAGIC[..], &[0; 8]].concat()).await.unwrap();
        let mut head = [0; 16];
        stream.read_exact(&mut head).await.unwrap();
        let mut challenge = vec![0; u32::from_be_bytes([head[12], head[13], head[14], head[15]]) as usize];
        stream.read_exact(&mut challenge).await.unwrap();
        assert_eq!(head[..12], [&LOGIN_MAGIC[..], &[0; 4]].concat());
        let challenge = String::from_utf8(challenge).unwrap();
        assert!(challenge.starts_with("realm=\"zk-quorum-sasl-md5\",nonce=\""), "{challenge}");
        assert!(challenge.ends_with("\",charset=utf-8,algorithm=md5-sess"), "{challenge}");
    }
}
