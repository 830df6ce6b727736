# shellcheck shell=bash
# Functions for the hidden steps in book/src/operating; see `run`. /test/zoo.cfg is the file from deploying.md.

# Installs the Debian package.
install_package() {
    sudo dpkg --install target/release/menagerie_*.deb
}

# Installs the package and configures the member, without starting it.
prepare_member() {
    install_package
    configure_member
}

# Configures host zkN as member N, as in deploying.md.
configure_member() {
    sudo cp /test/zoo.cfg /etc/menagerie/zoo.cfg
    echo "${HOSTNAME#zk}" | sudo -u menagerie tee /var/lib/menagerie/myid
}

# Starts a new member. Run it on zk1, zk2 and zk3 at once.
deploy() {
    prepare_member
    restart
}

# Appends standard input to zoo.cfg.
configure() {
    sudo tee -a /etc/menagerie/zoo.cfg
}

# Starts or restarts the server, and waits until it serves.
restart() {
    sudo systemctl restart menagerie
    healthy
}

# healthy [HOST,HOST]: waits until these servers, or the local one, serve.
healthy() {
    menagerie health --server "${1:-127.0.0.1}" --wait 90
}

# Fails unless the output of this host's previous step matches a regular expression.
printed() {
    grep -E -- "$1" /tmp/printed || { echo "expected /$1/ in:" && cat /tmp/printed && false; }
}

# Repeats a command until it succeeds, for up to a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || return 1
        sleep 0.5
    done
}

# Runs each argument as a command of the shell, in one session of the super user on this host.
as_super() {
    printf '%s\n' 'addauth digest super:secret' "$@" | menagerie cli --wait
}

# Runs the commands after the `admin>` prompts in standard input.
type_session() {
    local commands
    mapfile -t commands < <(sed -n 's/^admin> //p')
    eventually as_super "${commands[@]}"
}

# Sets up the HTTP port and the super user as in backup.md.
allow_backups() {
    printf '%s\n' admin.serverAddress=0.0.0.0 \
        'DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=' | configure
    echo super:secret | sudo tee /etc/menagerie/super
}

# Writes to the ensemble in the background, until the host is removed.
keep_writing() {
    menagerie cli create /load
    while true; do
        { while printf 'set /load %s\n' {1..10}; do sleep 0.1; done; } | menagerie cli --server zk1,zk2,zk3 || sleep 0.1
    done >/dev/null 2>&1 &
}

# Starts Apache ZooKeeper as member N on host zkN, with the user and the directories of Debian's package.
deploy_zookeeper() {
    local java=(/usr/lib/jvm/*/bin/java)
    sudo useradd --system --user-group zookeeper
    sudo install -d -o zookeeper -g zookeeper /var/lib/zookeeper
    sudo mkdir /etc/zookeeper
    { sed s/menagerie/zookeeper/ /test/zoo.cfg && echo admin.enableServer=false; } | sudo tee /etc/zookeeper/zoo.cfg
    echo "${HOSTNAME#zk}" | sudo -u zookeeper tee /var/lib/zookeeper/myid
    sudo tee /etc/systemd/system/zookeeper.service <<END
[Service]
User=zookeeper
ExecStart=${java[0]} -Xmx128m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp /usr/share/java/zookeeper.jar \
    org.apache.zookeeper.server.quorum.QuorumPeerMain /etc/zookeeper/zoo.cfg
SuccessExitStatus=143
[Install]
WantedBy=multi-user.target
END
    sudo systemctl enable --now zookeeper
    healthy
}
