//! Starts a Menagerie server for the tests of the `zookeeper-client` crate. `run` appends their test to this file.

use std::collections::HashMap;
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command};
use std::time::Duration;
use std::{env, fs};

use zookeeper_client as zk;

#[derive(Default)]
struct ClusterOptions {
    /// Files in `/conf` of the container, which is `./conf` here.
    volumes: HashMap<&'static str, &'static str>,
    configs: Vec<&'static str>,
    properties: Vec<&'static str>,
}

struct Cluster {
    server: Child,
    address: String,
}

impl Cluster {
    async fn with_options(options: ClusterOptions, _encryption: Option<()>) -> Self {
        let _ = fs::remove_dir_all("data");
        fs::create_dir_all("conf").unwrap();
        for (path, text) in options.volumes {
            fs::write(format!(".{path}"), text).unwrap();
        }
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let (port, theirs) = (address.port(), options.configs.join("\n"));
        let own = format!("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n");
        fs::write("conf/zoo.cfg", own + &theirs).unwrap();
        let mut command = Command::new(env::var("MENAGERIE").unwrap());
        command.env("JVMFLAGS", options.properties.join(" ").replace("=/conf", "=conf"));
        let mut server = command.args(["server", "conf/zoo.cfg"]).spawn().unwrap();
        while TcpStream::connect(address).is_err() {
            assert_eq!(server.try_wait().unwrap(), None, "the server has ended");
            std::thread::sleep(Duration::from_millis(20));
        }
        Cluster { server, address: address.to_string() }
    }

    async fn custom_client(
        &self,
        _chroot: Option<&str>,
        change: impl FnOnce(zk::Connector) -> zk::Connector,
    ) -> Result<zk::Client, zk::Error> {
        change(zk::Client::connector()).connect(&self.address).await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}
