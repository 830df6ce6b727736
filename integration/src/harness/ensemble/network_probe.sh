# Succeeds if tests can create network namespaces with all the features that they need. Cleans up after itself.
# `.ci/run` and the tests both use this script, so that they agree on whether namespaces are available.
set -eu
name=menagerie-probe-$$
ip netns add "$name"
trap 'ip netns del "$name"' EXIT
ip link add cable netns "$name" type veth peer name eth0 netns "$name"
ip netns exec "$name" sh -euc '
    echo 1 > /proc/sys/net/ipv4/ip_forward
    echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind
    ip rule add pref 77 from 10.77.1.2 to 10.77.2.2 blackhole
    mount --bind /etc/hosts /etc/hosts
'
