//! Formatting of bytes and IP addresses.

use std::net::IpAddr;

/// Encodes bytes as lowercase hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

/// Formats an address like `to_string`, but about ten times faster for IPv4. It runs for every
/// request.
pub(crate) fn address(ip: IpAddr) -> String {
    let IpAddr::V4(ip) = ip else { return ip.to_string() };
    let digit = |value: u8| char::from(b'0' + value % 10);
    let mut text = String::with_capacity("255.255.255.255".len());
    for number in ip.octets() {
        if !text.is_empty() {
            text.push('.');
        }
        if number >= 100 {
            text.push(digit(number / 100));
        }
        if number >= 10 {
            text.push(digit(number / 10));
        }
        text.push(digit(number));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_matches_std_formatting() {
        let all = (0..=255).map(|number| IpAddr::from([number, 255 - number, 0, 10]));
        for ip in all.chain(["::1".parse().unwrap(), "::ffff:1.2.3.4".parse().unwrap()]) {
            assert_eq!(address(ip), ip.to_string());
        }
    }
}
