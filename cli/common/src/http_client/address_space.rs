//! Classifies IP addresses as local, private or public, so that an untrusted server cannot redirect requests into the
//! user's network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use url::{Host, Url};

/// The scope of an address, ordered from most private to most public.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AddressSpace {
    /// Loopback and link-local addresses. Cloud metadata services hand out the machine's credentials there.
    Local,
    Private,
    Public,
}

impl AddressSpace {
    pub(super) fn from_ip(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => Self::from_ipv4(address),
            IpAddr::V6(address) => Self::from_ipv6(address),
        }
    }

    /// Classifies the host of a URL if it is an IP literal. Returns `None` for a host name.
    pub(super) fn from_url_literal(url: &Url) -> Option<Self> {
        match url.host()? {
            Host::Ipv4(address) => Some(Self::from_ipv4(address)),
            Host::Ipv6(address) => Some(Self::from_ipv6(address)),
            Host::Domain(_) => None,
        }
    }

    fn from_ipv4(address: Ipv4Addr) -> Self {
        match address.octets() {
            [0 | 127, ..] | [169, 254, ..] => Self::Local,
            // Shared addresses (RFC 6598), which VPNs and clouds use like private ones.
            [100, 64..=127, ..] => Self::Private,
            _ if address.is_private() => Self::Private,
            _ => Self::Public,
        }
    }

    fn from_ipv6(address: Ipv6Addr) -> Self {
        let [.., a, b, c, d] = address.octets();
        match address.segments() {
            // IPv4-compatible, IPv4-mapped and NAT64 addresses contain an IPv4 address in their last four bytes. The
            // pattern also matches `::` and `::1`, which become 0.0.0.0 and 0.0.0.1 and so count as local.
            [0, 0, 0, 0, 0, 0 | 0xffff, ..] | [0x64, 0xff9b, 0, 0, 0, 0, ..] => {
                Self::from_ipv4(Ipv4Addr::new(a, b, c, d))
            }
            // Amazon's metadata services, and link-local addresses.
            [0xfd00, 0xec2, ..] | [0xfe80..=0xfebf, ..] => Self::Local,
            // Unique local, site-local and multicast addresses.
            [0xfc00..=0xffff, ..] => Self::Private,
            _ => Self::Public,
        }
    }
}

/// A host name resolved only to addresses that the request may not reach.
#[derive(Debug, thiserror::Error)]
#[error("the name has only private addresses")]
pub(super) struct AddressBlocked;

/// A DNS resolver that returns only addresses in the given space or a more public one. Connections use exactly these
/// addresses, which prevents DNS rebinding.
pub(super) struct Resolver(pub(super) AddressSpace);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let most_private_allowed = self.0;
        Box::pin(async move {
            let resolved = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let allowed: Vec<SocketAddr> = resolved
                .filter(|address| AddressSpace::from_ip(address.ip()) >= most_private_allowed)
                .collect();
            if allowed.is_empty() {
                return Err(AddressBlocked.into());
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
    fn every_notation_of_an_address_is_classified() {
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
                assert_eq!(AddressSpace::from_url_literal(&url), Some(space), "{host}");
            }
        }
    }
}
