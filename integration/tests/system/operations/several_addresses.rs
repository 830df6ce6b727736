//! Tests Menagerie members that have two addresses, one of which is or becomes unreachable, and members whose host name
//! moves to a new address. The tests need a network namespace, and are skipped without permission to create one.

use std::net::{Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use menagerie_core::client::{Client, ConnectFailure};
use menagerie_core::four_letter::FourLetterClient;
use menagerie_core::wire::{CreateMode, HostPort};
use menagerie_integration::TestResult;
use menagerie_integration::harness::binary::{self, menagerie_run};
use menagerie_integration::harness::ensemble::network::{ip, permitted};
use menagerie_integration::harness::ensemble::{
    MemberProcess, ProcessEnsemble, ProcessEnsembleBuilder, TestMemberSpec,
};
use menagerie_integration::harness::{process, wait};

/// Environment variable that marks the child process that runs the test inside the namespace.
const IN_NAMESPACE_VAR: &str = "MENAGERIE_TEST_IN_NAMESPACE";
const MINUTE: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn members_connect_when_one_of_two_addresses_is_unreachable() -> TestResult {
    if !enter_namespace("members_connect_when_one_of_two_addresses_is_unreachable")? {
        return Ok(());
    }
    change_addresses(2, "add")?;
    let mut ensemble = on_two_networks()?;
    let leader = ensemble.start_all_and_wait()?;
    let client = ensemble.connect().await?;
    client.create("/before", "", CreateMode::Persistent).await?;
    ensemble.member_mut(leader).kill9()?;
    ensemble.wait_until_all_serve()?;
    ensemble.member_mut(leader).start()?;
    ensemble.wait_until_serving(leader)?;
    let rejoined = ensemble.connect_to(&[leader]).await?;
    rejoined.create("/after", "", CreateMode::Persistent).await?;
    assert!(rejoined.exists("/before").await?.is_some());
    Ok(())
}

/// Regression test: election connections are idle while there is a leader, so members did not notice that one was dead.
/// The next election stalled until the kernel's TCP timeout, about 15 minutes.
#[tokio::test(flavor = "multi_thread")]
async fn members_that_have_lost_a_network_elect_on_the_other() -> TestResult {
    if !enter_namespace("members_that_have_lost_a_network_elect_on_the_other")? {
        return Ok(());
    }
    change_addresses(1, "add")?;
    let mut ensemble = on_two_networks()?;
    let leader = ensemble.start_all_and_wait()?;
    change_addresses(2, "add")?;
    change_addresses(1, "del")?;
    ensemble.member_mut(leader).kill9()?;
    ensemble.wait_until_all_serve()?;
    Ok(())
}

/// Simulates a container that restarts with the same host name and a new address.
#[tokio::test(flavor = "multi_thread")]
async fn member_is_found_after_its_host_name_moves() -> TestResult {
    if !enter_namespace("member_is_found_after_its_host_name_moves")? {
        return Ok(());
    }
    change_addresses(1, "add")?;
    change_addresses(2, "add")?;
    let directory = tempfile::tempdir()?;
    let names = directory.path().join("hosts");
    let mut networks = [1_u8, 1, 1];
    let write_hosts_file = |networks: [u8; 3]| {
        let lines =
            (1..=3).zip(networks).map(|(member, network)| format!("10.77.{network}.{member} member-{member}\n"));
        fs::write(&names, lines.collect::<String>())
    };
    write_hosts_file(networks)?;
    let mut ensemble = with_host_names(&names)?;
    let leader = ensemble.start_all_and_wait()?;
    let followers = (1..=3).filter(|id| *id != leader);
    for moved in followers.chain([leader]) {
        ensemble.member_mut(moved).kill9()?;
        networks[moved as usize - 1] = 2;
        write_hosts_file(networks)?;
        ensemble.member_mut(moved).start()?;
        ensemble.wait_until_serving(moved)?;
    }
    Ok(())
}

/// Regression test: members listened on the IPv4 address of their names, but connected to the IPv6 address first. If
/// that address did not answer, as behind a firewall, they never tried the other and elected no leader.
#[tokio::test(flavor = "multi_thread")]
async fn members_connect_although_their_ipv6_address_is_silent() -> TestResult {
    if !enter_namespace("members_connect_although_their_ipv6_address_is_silent")? {
        return Ok(());
    }
    let names = tempfile::NamedTempFile::new()?;
    fs::write(&names, "::1 member-1 member-2 member-3\n127.0.0.1 member-1 member-2 member-3\n")?;
    let mut ensemble = with_host_names(names.path())?;
    // Binding fails on a machine without IPv6, which cannot have this problem.
    let listen = |member: &MemberProcess| TcpListener::bind((Ipv6Addr::LOCALHOST, member.spec().election)).ok();
    let silent: Vec<TcpListener> = ensemble.members().iter().filter_map(listen).collect();
    ensemble.start_all_and_wait()?;
    // `FourLetterClient`, through which `migrate`, `backup` and the console connect, must also use the IPv4 address.
    let address = HostPort { host: "member-1".to_owned(), port: ensemble.member(1).spec().election };
    assert!(FourLetterClient::connect_tcp(&address).await?.peer_addr()?.is_ipv4());
    drop(silent);
    Ok(())
}

/// Regression test: a learner needed a DNS lookup to connect to its leader, so an election during a DNS outage left the
/// ensemble without a leader. ZooKeeper uses the last known address.
#[tokio::test(flavor = "multi_thread")]
async fn leader_is_elected_while_host_names_do_not_resolve() -> TestResult {
    if !enter_namespace("leader_is_elected_while_host_names_do_not_resolve")? {
        return Ok(());
    }
    let names = tempfile::NamedTempFile::new()?;
    fs::write(&names, "127.0.0.1 member-1 member-2 member-3\n")?;
    let mut ensemble = with_host_names(names.path())?;
    // Start only two members. Once they have a leader, the election connection between them must be open.
    let leader = ensemble.start_and_wait(&[1, 2])?;
    fs::write(&names, "")?;
    ensemble.member(leader).pause()?;
    ensemble.wait_until("the follower still serves", |it| it.member(3 - leader).health().is_none())?;
    ensemble.member(leader).resume()?;
    ensemble.wait_until_all_serve()?;
    Ok(())
}

/// Regression test: a client needed a DNS lookup to reconnect, so a restart of its server during a DNS outage expired
/// its session.
#[tokio::test(flavor = "multi_thread")]
async fn client_reconnects_while_host_names_do_not_resolve() -> TestResult {
    if !enter_namespace("client_reconnects_while_host_names_do_not_resolve")? {
        return Ok(());
    }
    let names = tempfile::NamedTempFile::new()?;
    let mut ensemble = start_with_client_names(names.path(), "127.0.0.1 zk\n")?;
    let hosts = format!("zk:{}", ensemble.member(1).spec().client);
    let client = Client::builder().hosts(hosts).session_timeout(MINUTE).wait_for_servers().connect().await?;
    fs::write(&names, "")?;
    let connections = client.status().connections;
    ensemble.member_mut(1).kill_and_restart()?;
    assert!(wait::until(MINUTE, || client.status().connections > connections));
    // The client sends `srvr` to find out why a server refuses it. That must work without DNS too, or the client cannot
    // report the missing quorum.
    ensemble.kill_members(&[2, 3])?;
    let has_reason = || client.status().connect_failure == Some(ConnectFailure::NoQuorum);
    assert!(wait::until(MINUTE * 3, has_reason));
    Ok(())
}

/// Regression test: `menagerie bench --raw` waited for the IPv6 address of a name until it timed out.
#[tokio::test(flavor = "multi_thread")]
async fn raw_bench_skips_a_silent_ipv6_address() -> TestResult {
    if !enter_namespace("raw_bench_skips_a_silent_ipv6_address")? {
        return Ok(());
    }
    let names = tempfile::NamedTempFile::new()?;
    let ensemble = start_with_client_names(names.path(), "::1 zk\n127.0.0.1 zk\n")?;
    let port = ensemble.member(1).spec().client;
    let _silent = silence_ipv6_port(port);
    let mut bench = binary::command()?;
    bench.args("bench create --raw --connections 1 --depth 1 --warmup 0 --seconds 1".split(' '));
    let output = bench.env("MENAGERIE_CONNECT", format!("zk:{port}")).output()?;
    assert!(output.status.success(), "{output:?}");
    Ok(())
}

/// Regression test: `menagerie-run register` waited for the IPv6 address of a name until the kernel's timeout, so a
/// service was listed over a minute late.
#[tokio::test(flavor = "multi_thread")]
async fn register_skips_a_silent_ipv6_address() -> TestResult {
    if !enter_namespace("register_skips_a_silent_ipv6_address")? {
        return Ok(());
    }
    let names = tempfile::NamedTempFile::new()?;
    let ensemble = start_with_client_names(names.path(), "::1 web\n127.0.0.1 web\n")?;
    // `menagerie-run register` waits until `--port` accepts a TCP connection. The test's command, `sleep`, opens no
    // port, so pass one that is already open on 127.0.0.1: member 1's client port.
    let port = ensemble.member(1).spec().client;
    let _silent = silence_ipv6_port(port);
    let client = ensemble.connect().await?;
    let mut register = Command::new(menagerie_run()?);
    register.args(format!("register web --address web --port {port} -- sleep 90").split(' '));
    let mut runner = register.env("MENAGERIE_CONNECT", ensemble.connect_string()).spawn()?;
    let is_registered = async || Ok(matches!(client.exists("/services/web").await, Ok(Some(_))));
    let registered = wait::until_async(MINUTE, is_registered).await?;
    Command::new("sh").args(["-c", &format!("kill {}", runner.id())]).status()?;
    runner.wait()?;
    assert!(registered, "the service was not registered");
    Ok(())
}

/// Makes `[::1]:port` drop connection attempts, by filling a listener's backlog. Returns `None` without IPv6.
fn silence_ipv6_port(port: u16) -> Option<(tokio::net::TcpListener, Vec<TcpStream>)> {
    let address = SocketAddr::from((Ipv6Addr::LOCALHOST, port));
    let socket = tokio::net::TcpSocket::new_v6().ok()?;
    socket.bind(address).ok()?;
    let listener = socket.listen(1).ok()?;
    let queued = (0..8).map_while(|_| TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok()).collect();
    Some((listener, queued))
}

/// Adds or removes the members' addresses on one network. `change` is `add` or `del`.
fn change_addresses(network: u8, change: &str) -> TestResult {
    for member in 1..=3 {
        ip(&["addr", change, &format!("10.77.{network}.{member}/32"), "dev", "lo"])?;
    }
    Ok(())
}

/// Prepares three members that each have an address on both networks.
fn on_two_networks() -> TestResult<ProcessEnsemble> {
    let builder = ProcessEnsembleBuilder::menagerie(3)?.set("multiAddress.enabled", "true");
    prepare_with_addresses(builder, |spec, own| {
        let at = |network: u8| own.replace("127.0.0.1", &format!("10.77.{network}.{}", spec.id));
        format!("{}|{}", at(1), at(2))
    })
}

/// Prepares three members with the hosts `member-N`, and mounts the file `names` over `/etc/hosts`.
fn with_host_names(names: &Path) -> TestResult<ProcessEnsemble> {
    mount_hosts_file(names)?;
    prepare_with_addresses(ProcessEnsembleBuilder::menagerie(3)?, |spec, own| {
        own.replace("127.0.0.1", &format!("member-{}", spec.id))
    })
}

/// Starts three members that use IP addresses. Writes `entries` to the file `names`, and mounts it over `/etc/hosts`.
fn start_with_client_names(names: &Path, entries: &str) -> TestResult<ProcessEnsemble> {
    fs::write(names, entries)?;
    mount_hosts_file(names)?;
    Ok(ProcessEnsembleBuilder::menagerie(3)?.start()?)
}

fn mount_hosts_file(names: &Path) -> TestResult {
    // `ip netns exec` also creates a mount namespace, so only this test sees the bind mount.
    Ok(process::run(Command::new("mount").arg("--bind").arg(names).arg("/etc/hosts")).map(drop)?)
}

/// Prepares an ensemble and replaces the loopback addresses in each `server.N` line with the result of `rewrite`.
fn prepare_with_addresses(
    builder: ProcessEnsembleBuilder,
    rewrite: impl Fn(&TestMemberSpec, &str) -> String,
) -> TestResult<ProcessEnsemble> {
    let ensemble = builder.prepare()?;
    for member in ensemble.members() {
        let mut text = fs::read_to_string(member.config_path())?;
        for spec in ensemble.members().iter().map(MemberProcess::spec) {
            let own = spec.server_value();
            assert!(text.contains(&own), "{text}");
            text = text.replace(&own, &rewrite(spec, &own));
        }
        fs::write(member.config_path(), text)?;
    }
    Ok(ensemble)
}

/// Returns true if this process is the one that runs `test` inside its network namespace. Otherwise runs such a
/// process to its end, and returns false.
fn enter_namespace(test: &str) -> TestResult<bool> {
    if env::var_os(IN_NAMESPACE_VAR).is_none() {
        return rerun_in_namespace(test).map(|()| false);
    }
    // Let members bind IP addresses that no interface has. Such addresses are unreachable.
    fs::write("/proc/sys/net/ipv4/ip_nonlocal_bind", "1")?;
    ip(&["link", "set", "lo", "up"])?;
    Ok(true)
}

/// Runs the named test in a child process, inside a new network namespace.
fn rerun_in_namespace(test: &str) -> TestResult {
    if !permitted()? {
        return Ok(());
    }
    let name = format!("menagerie-{}-{test}", std::process::id());
    ip(&["netns", "add", &name])?;
    let mut again = Command::new("ip");
    let test = format!("operations::several_addresses::{test}");
    again.args(["netns", "exec", &name]).arg(env::current_exe()?).args(["--exact", &test, "--nocapture"]);
    let output = again.env(IN_NAMESPACE_VAR, "1").output();
    ip(&["netns", "del", &name])?;
    let output = output?;
    let printed = process::output_text(&output);
    assert!(output.status.success() && printed.contains("1 passed"), "{printed}");
    Ok(())
}
