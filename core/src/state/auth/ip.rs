//! The `ip` ACL scheme. An id is an IP address with an optional prefix length.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

/// Returns whether `id` has the form `address` or `address/bits`.
pub(super) fn is_valid(id: &str) -> bool {
    parse(id).is_some()
}

/// Returns whether the address `caller` is inside the network `entry`.
pub(super) fn matches(entry: &str, caller: &str) -> bool {
    addresses(entry).zip(caller.parse().ok()).is_some_and(|(network, address)| network.contains::<IpAddr>(&address))
}

/// Returns the addresses in the network `entry`. All IPv4 addresses sort before all IPv6 addresses.
pub(super) fn addresses(entry: &str) -> Option<RangeInclusive<IpAddr>> {
    Some(match parse(entry)? {
        (IpAddr::V4(network), bits) => {
            let host = Ipv4Addr::from_bits(u32::MAX.unbounded_shr(bits));
            IpAddr::V4(network & !host)..=IpAddr::V4(network | host)
        }
        (IpAddr::V6(network), bits) => {
            let host = Ipv6Addr::from_bits(u128::MAX.unbounded_shr(bits));
            IpAddr::V6(network & !host)..=IpAddr::V6(network | host)
        }
    })
}

fn parse(id: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = match id.split_once('/') {
        Some((address, bits)) => (address, Some(bits.parse::<u32>().ok()?)),
        None => (id, None),
    };
    let address = parse_ipv4(address).map(IpAddr::V4).or_else(|| address.parse().ok())?;
    let width = if address.is_ipv4() { 32 } else { 128 };
    let bits = bits.unwrap_or(width);
    (bits <= width).then_some((address, bits))
}

/// Parses an IPv4 address as ZooKeeper does, allowing leading zeros (`010` is ten). ACLs in data migrated from
/// ZooKeeper can contain such addresses.
fn parse_ipv4(address: &str) -> Option<Ipv4Addr> {
    let mut octets = [0; 4];
    let mut parts = address.split('.');
    for octet in &mut octets {
        *octet = parts.next()?.parse().ok()?;
    }
    parts.next().is_none().then(|| octets.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_match_by_prefix_and_malformed_ids_are_invalid() {
        assert!(matches("10.0.0.0/8", "10.9.9.9") && !matches("10.0.0.0/8", "11.0.0.1"));
        assert!(matches("127.0.0.1", "127.0.0.1") && !matches("127.0.0.1", "127.0.0.2"));
        assert!(matches("0.0.0.0/0", "8.8.8.8") && matches("::/0", "::1") && !matches("::/0", "1.1.1.1"));
        assert!(matches("127.000.0.001", "127.0.0.1") && matches("010.0.0.0/8", "10.1.1.1"));
        for bad in ["1.2.3", "1.2.3.4.5", "1.2.3.256", "1.2.3.-4", "1.2..4", "1.2.3.4/", "/8", ""] {
            assert!(!is_valid(bad), "{bad}");
        }
        assert!(!is_valid("10.0.0.0/33") && !is_valid("ten") && is_valid("fe80::/10"));
    }
}
