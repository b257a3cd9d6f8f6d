//! Tells public addresses from private ones, so that a stranger's server cannot send requests into the user's network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use url::{Host, Url};

/// Who can reach an address. The most private space is the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AddressSpace {
    /// This machine and its link, where clouds hand out the machine's credentials.
    Local,
    Private,
    Public,
}

impl AddressSpace {
    pub(super) fn of(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => Self::of_v4(address),
            IpAddr::V6(address) => Self::of_v6(address),
        }
    }

    /// The space of a URL's host; `None` if that is a name.
    pub(super) fn of_literal(url: &Url) -> Option<Self> {
        match url.host()? {
            Host::Ipv4(address) => Some(Self::of_v4(address)),
            Host::Ipv6(address) => Some(Self::of_v6(address)),
            Host::Domain(_) => None,
        }
    }

    fn of_v4(address: Ipv4Addr) -> Self {
        match address.octets() {
            [0 | 127, ..] | [169, 254, ..] => Self::Local,
            // Shared addresses (RFC 6598), which VPNs and clouds use like private ones.
            [100, 64..=127, ..] => Self::Private,
            _ if address.is_private() => Self::Private,
            _ => Self::Public,
        }
    }

    fn of_v6(address: Ipv6Addr) -> Self {
        let [.., a, b, c, d] = address.octets();
        match address.segments() {
            // IPv4 within IPv6: compatible, mapped, and NAT64. This also covers `::` and `::1`.
            [0, 0, 0, 0, 0, 0 | 0xffff, ..] | [0x64, 0xff9b, 0, 0, 0, 0, ..] => Self::of_v4(Ipv4Addr::new(a, b, c, d)),
            // Amazon's metadata services, and link-local addresses.
            [0xfd00, 0xec2, ..] | [0xfe80..=0xfebf, ..] => Self::Local,
            [0xfc00..=0xffff, ..] => Self::Private,
            _ => Self::Public,
        }
    }
}

/// A name has no address that the request may reach.
#[derive(Debug, thiserror::Error)]
#[error("the name has only private addresses")]
pub(super) struct OutOfReach;

/// Resolves names to their addresses in this space and more public ones. Connections use just these, so a name cannot
/// change its address after the check.
pub(super) struct Resolver(pub(super) AddressSpace);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let limit = self.0;
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let allowed: Vec<SocketAddr> = found.filter(|found| AddressSpace::of(found.ip()) >= limit).collect();
            if allowed.is_empty() {
                return Err(OutOfReach.into());
            }
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::AddressSpace::*;
    use super::*;

    #[test]
    fn every_spelling_of_an_address_has_its_space() {
        for (space, hosts) in [
            (
                Local,
                "127.0.0.1 127.1 2130706433 0x7f.9 0 169.254.169.254 [::1] [::] [::ffff:127.0.0.1] [fe80::1]",
            ),
            (Local, "[fd00:ec2::254] [64:ff9b::169.254.169.254]"),
            (
                Private,
                "10.0.0.1 172.16.0.1 172.31.9.9 192.168.1.1 100.64.0.1 [fd12::1] [fec0::1] [::ffff:10.0.0.1]",
            ),
            (
                Public,
                "8.8.8.8 172.32.0.1 100.128.0.1 [2606:4700::1] [::ffff:8.8.8.8] [64:ff9b::8.8.8.8]",
            ),
        ] {
            for host in hosts.split(' ') {
                let url = Url::parse(&format!("http://{host}/")).unwrap();
                assert_eq!(AddressSpace::of_literal(&url), Some(space), "{host}");
            }
        }
    }
}
