//! Configures the software, roles and settings of a test ensemble before it starts.

use std::io;

use super::member_spec::{MemberVotingRole, TestMemberSpec};
use super::{MemberProcess, ProcessEnsemble, network};
use crate::harness::certificates::CertificateAuthority;
use crate::harness::jaas::{JAAS_CONFIG_KEY, QUORUM_SASL, TempJaasFile};
use crate::harness::software::ServerSoftware;

/// A builder for an ensemble of members 1 to N. By default, all members vote and listen on loopback, with
/// `tickTime=500`, generous limits, all four-letter words enabled and no admin server.
#[derive(Clone, Debug)]
#[must_use = "the ensemble does not run until `start` is called"]
pub struct ProcessEnsembleBuilder {
    pub(super) members: Vec<(ServerSoftware, TestMemberSpec)>,
    /// Settings for one member, or for all if the id is `None`. The last value of a key wins.
    settings: Vec<(Option<i64>, String, String)>,
    dynamic: bool,
}

impl ProcessEnsembleBuilder {
    /// Returns a builder with one member for each element of `software_list`.
    pub fn new(software_list: &[ServerSoftware]) -> io::Result<Self> {
        let mut members = Vec::new();
        for (software, id) in software_list.iter().zip(1..) {
            members.push((software.clone(), TestMemberSpec::on_loopback(id)?));
        }
        let builder = ProcessEnsembleBuilder { members, settings: Vec::new(), dynamic: false };
        Ok(builder.set_all(&[
            ("tickTime", "500"),
            ("initLimit", "60"),
            ("syncLimit", "20"),
            ("4lw.commands.whitelist", "*"),
            ("admin.enableServer", "false"),
            ("maxClientCnxns", "0"),
            ("maxSessionTimeout", "60000"),
        ]))
    }

    /// Returns a builder for three members that run `software`.
    pub fn three(software: &ServerSoftware) -> io::Result<Self> {
        Self::new(&vec![software.clone(); 3])
    }

    /// Returns a builder for `members` members that run Menagerie.
    pub fn menagerie(members: usize) -> io::Result<Self> {
        Self::new(&vec![ServerSoftware::menagerie()?; members])
    }

    /// Uses the `tickTime`, `initLimit` and `syncLimit` of ZooKeeper's sample configuration.
    pub fn default_ticks(self) -> Self {
        self.set("tickTime", "2000").set("initLimit", "10").set("syncLimit", "5")
    }

    /// Sets `key=value` in every member's `zoo.cfg`.
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.settings.push((None, key.to_owned(), value.to_string()));
        self
    }

    /// Sets several keys in every member's `zoo.cfg`.
    pub fn set_all(self, settings: &[(&str, &str)]) -> Self {
        settings.iter().fold(self, |builder, (key, value)| builder.set(key, value))
    }

    /// Sets `key=value` in the `zoo.cfg` of member `id`.
    pub fn set_for(mut self, id: i64, key: &str, value: &str) -> Self {
        self.settings.push((Some(id), key.to_owned(), value.to_string()));
        self
    }

    /// Enables TLS between the members, with one certificate from `authority` that all of them share.
    pub fn quorum_tls(self, authority: &CertificateAuthority) -> io::Result<Self> {
        self.set("sslQuorum", "true").tls_stores("ssl.quorum", authority, "member")
    }

    /// Sets the key store and the trust store whose keys start with `prefix`, using a new certificate for `name`.
    pub fn tls_stores(self, prefix: &str, authority: &CertificateAuthority, name: &str) -> io::Result<Self> {
        let builder = self.set(&format!("{prefix}.keyStore.location"), &authority.key_store(name)?.to_string_lossy());
        Ok(builder.set(&format!("{prefix}.trustStore.location"), &authority.trust_store()?.to_string_lossy()))
    }

    /// Makes the members accept TLS clients on loopback. `ports` is in the order of the ids.
    pub fn secure_client_ports(self, ports: &[u16]) -> Self {
        let builder = self.set("secureClientPortAddress", "127.0.0.1");
        (1..).zip(ports).fold(builder, |builder, (id, port)| builder.set_for(id, "secureClientPort", &port.to_string()))
    }

    /// Requires SASL between the members, with the credentials in `jaas`.
    pub fn quorum_sasl(self, jaas: &TempJaasFile) -> Self {
        self.set_all(QUORUM_SASL).set(JAAS_CONFIG_KEY, jaas.path())
    }

    /// Makes member `id` an observer.
    pub fn observer(self, id: i64) -> Self {
        self.configure_member(id, |spec| spec.role = MemberVotingRole::Observer)
    }

    /// Modifies the addresses, role or namespace of member `id`.
    pub fn configure_member(mut self, id: i64, change: impl FnOnce(&mut TestMemberSpec)) -> Self {
        if let Some((_, spec)) = self.members.iter_mut().find(|(_, spec)| spec.id == id) {
            change(spec);
        }
        self
    }

    /// Puts each member into its namespace of the [`network::TestNetworkNamespaces`] with this prefix.
    pub fn in_network(mut self, prefix: &str) -> Self {
        for ((_, spec), member) in self.members.iter_mut().zip(1..) {
            spec.host = network::address(member).into();
            spec.namespace = Some(network::namespace(prefix, member));
        }
        self
    }

    /// Lists the members and their client addresses in a dynamic configuration file, and allows any client to call
    /// `reconfig`.
    pub fn dynamic(mut self) -> Self {
        self.dynamic = true;
        self.set("reconfigEnabled", "true").set("skipACL", "yes")
    }

    /// Starts all members, and waits until they serve and have elected a leader.
    pub fn start(self) -> io::Result<ProcessEnsemble> {
        let mut ensemble = self.prepare()?;
        ensemble.start_all_and_wait()?;
        Ok(ensemble)
    }

    /// Creates the members' directories and configuration files without starting them.
    pub fn prepare(self) -> io::Result<ProcessEnsemble> {
        let home = tempfile::Builder::new().prefix("menagerie-ensemble-").tempdir()?;
        let specs: Vec<TestMemberSpec> = self.members.iter().map(|(_, spec)| spec.clone()).collect();
        let mut members = Vec::new();
        for (software, spec) in &self.members {
            members.push(self.create_member(home.path(), software.clone(), spec.clone(), &specs)?);
        }
        Ok(ProcessEnsemble { builder: self, members, home: Some(home) })
    }

    /// Creates the member described by `spec` in a subdirectory of `parent`. Its configuration lists the members in
    /// `all`.
    pub(super) fn create_member(
        &self,
        parent: &std::path::Path,
        software: ServerSoftware,
        spec: TestMemberSpec,
        all: &[TestMemberSpec],
    ) -> io::Result<MemberProcess> {
        let home = parent.join(spec.id.to_string());
        let applies = |setting: &&(Option<i64>, String, String)| setting.0.is_none_or(|id| id == spec.id);
        let mut settings: Vec<(&str, &str)> = Vec::new();
        for (_, key, value) in self.settings.iter().filter(applies) {
            settings.retain(|(set, _)| set != key);
            settings.push((key, value));
        }
        let mut lines = vec![format!("dataDir={}", home.join("data").display())];
        lines.extend(settings.iter().map(|(key, value)| format!("{key}={value}")));
        if self.dynamic {
            lines.push(format!("dynamicConfigFile={}", home.join("members.dynamic").display()));
        } else {
            lines.push(format!("clientPort={}", spec.client));
            lines.push(format!("clientPortAddress={}", spec.host));
            lines.extend(all.iter().map(|other| format!("server.{}={}", other.id, other.server_value())));
        }
        if spec.role == MemberVotingRole::Observer {
            lines.push("peerType=observer".to_owned());
        }
        let member = MemberProcess::new(software, spec, home, &(lines.join("\n") + "\n"))?;
        if self.dynamic {
            let servers: Vec<String> =
                all.iter().map(|other| format!("server.{}={}\n", other.id, other.dynamic_value())).collect();
            std::fs::write(member.home().join("members.dynamic"), servers.concat())?;
        }
        Ok(member)
    }
}
