#!/usr/bin/env bash
# The Puppet module deric-zookeeper 0.8.4 with Puppet 7.23.0 and ZooKeeper 3.8.0 (all Debian): `election_port` sets the
# port on which the leader accepts followers, and `leader_port` sets the port for elections. An operator who passes the
# ports of an existing ensemble by name gets a configuration with the two reversed.
#
# The template writes `election_port` first in each `server.N` line, where ZooKeeper expects the leader's port. The
# module's defaults are reversed too, so the control case, which sets neither, gets the conventional ports. The script
# compiles a catalog without applying it, and reads its zoo.cfg with ZooKeeper's parser. Observed on 2026-12-31:
#
#     no ports given: elections on 3888, leader on 2888
#     election_port => 3888, leader_port => 2888: elections on 2888, leader on 3888
#
# Needs Debian 12 on amd64 with libyaml, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 puppet-module-deric-zookeeper=0.8.4-5 \
    puppet-module-puppetlabs-stdlib=8.5.0-1 puppet-agent=7.23.0-1+deb12u1 facter=4.3.0-2 hiera=3.10.0-1 \
    {lib,}ruby3.1=3.1.7+really3.1.2-0+deb12u1 ruby-rubygems=3.3.15-2+deb12u1 ruby-hocon=1.3.1-2 ruby-thor=1.2.1-2 \
    ruby-deep-merge=1.1.1-2 ruby-concurrent=1.1.6+dfsg-5 ruby-semantic-puppet=1.0.4-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >compile.rb <<'RUBY'
require "puppet"
require "puppet_pal"
Puppet.initialize_settings(%w[confdir codedir vardir logdir rundir].map { |name| "--#{name}=#{Dir.pwd}/puppet" } +
                           ["--certname=test"])
facts = {
  "osfamily" => "Debian", "operatingsystem" => "Debian", "operatingsystemmajrelease" => "12",
  "lsbdistcodename" => "bookworm", "fqdn" => "localhost", "domain" => "test", "puppetversion" => Puppet.version,
}
Puppet::Pal.in_tmp_environment("test", modulepath: ["#{Dir.pwd}/modules"], facts: facts) do |environment|
  environment.with_catalog_compiler do |compiler|
    compiler.evaluate_string("class { 'zookeeper': servers => ['127.0.0.1', '127.0.0.2', '127.0.0.3'], #{ARGV[0]} }")
    resource = compiler.catalog_data_hash["resources"].find { |entry| entry["title"].end_with?("/zoo.cfg") }
    File.write("zoo.cfg", resource["parameters"]["content"])
  end
end
RUBY
cat >Finding.java <<'JAVA'
import java.io.FileReader;
import java.util.Properties;
import org.apache.zookeeper.server.quorum.flexible.QuorumMaj;

public class Finding {
    public static void main(String[] args) throws Exception {
        Properties config = new Properties();
        config.load(new FileReader("zoo.cfg"));
        var server = new QuorumMaj(config).getAllMembers().get(1L);
        System.out.printf("%s: elections on %d, leader on %d%n", args[0], server.electionAddr.getOne().getPort(),
                server.addr.getOne().getPort());
    }
}
JAVA
mkdir modules
mv debian/usr/share/puppet/modules.available/deric-zookeeper modules/zookeeper
mv debian/usr/share/puppet/modules.available/puppetlabs-stdlib modules/stdlib
lib=$folder/debian/usr/lib
RUBYLIB=$(printf '%s:' "$lib"/ruby/{vendor_ruby,3.1.0} "$lib/x86_64-linux-gnu/ruby/3.1.0")
export RUBYLIB GEM_PATH=$folder/debian/usr/share/rubygems-integration/all
for ports in '' 'election_port => 3888, leader_port => 2888'; do
    LD_LIBRARY_PATH=$lib/x86_64-linux-gnu debian/usr/bin/ruby3.1 compile.rb "$ports" >log 2>&1 || { cat log; exit 1; }
    java Finding.java "${ports:-no ports given}" >>seen
done
seen=$(cat seen)
expected='no ports given: elections on 3888, leader on 2888
election_port => 3888, leader_port => 2888: elections on 2888, leader on 3888'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
