//! Formats a certificate's subject as Java does (RFC 2253, last RDN first). ACLs identify clients by this string.

use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// The attribute OIDs for which Java's RFC 2253 format has a keyword. Other attributes are written as dotted OIDs.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// DER tags of the string types: UTF8, Printable, Teletex, IA5, General, Universal and BMP.
const STRING_TAGS: [u32; 7] = [12, 19, 20, 22, 27, 28, 30];

/// Formats a distinguished name, for example `CN=alice,OU=Ops,O=Test Org\, Inc,C=DE`.
pub(super) fn rfc2253(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> = Vec::new();
    for part in name.iter_rdn() {
        let attributes: Vec<String> = part.iter().map(attribute).collect();
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let kind = attribute.attr_type().to_id_string();
    let (tag, bytes) = (attribute.attr_value().tag().0, attribute.attr_value().data);
    match KEYWORDS.iter().find(|(number, _)| *number == kind) {
        Some((_, name)) if STRING_TAGS.contains(&tag) => format!("{name}={}", escaped(&String::from_utf8_lossy(bytes))),
        Some((_, name)) => format!("{name}=#{}", hexadecimal(tag, bytes)),
        None => format!("{kind}=#{}", hexadecimal(tag, bytes)),
    }
}

fn escaped(text: &str) -> String {
    let kept = text.trim_matches([' ', '\r']);
    let (from, to) = text.find(kept).map_or((0, 0), |from| (from, from + kept.len()));
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if c == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(c) || at < from || at >= to {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

/// Returns the DER encoding of an attribute value in hexadecimal.
fn hexadecimal(tag: u32, bytes: &[u8]) -> String {
    let length = match bytes.len() {
        short @ ..0x80 => vec![short as u8],
        long => {
            let digits: Vec<u8> = long.to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
            [&[0x80 | digits.len() as u8], &digits[..]].concat()
        }
    };
    hex::encode([&[tag as u8], &length[..], bytes].concat())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use rcgen::string::Ia5String;
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};
    use x509_parser::prelude::{FromDer, X509Certificate};

    use super::*;

    /// The expected string was recorded from ZooKeeper 3.8.0 and 3.9.5.
    #[test]
    fn subject_format_matches_zookeeper() {
        let mut name = DistinguishedName::new();
        name.push(DnType::CountryName, "DE");
        name.push(DnType::StateOrProvinceName, "Bayern");
        name.push(DnType::OrganizationName, "Test Org, Inc");
        name.push(DnType::OrganizationalUnitName, "Ops");
        name.push(DnType::CommonName, "alice");
        let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
        name.push(email, DnValue::Ia5String(Ia5String::try_from("a@b.c").unwrap()));
        let mut params = CertificateParams::default();
        params.distinguished_name = name;
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let (_, certificate) = X509Certificate::from_der(certificate.der()).unwrap();
        let recorded = "1.2.840.113549.1.9.1=#16056140622e63,CN=alice,OU=Ops,O=Test Org\\, Inc,ST=Bayern,C=DE";
        assert_eq!(rfc2253(certificate.subject()), recorded);
    }

    #[test]
    fn special_characters_are_escaped() {
        for (text, expected) in [
            (" a b ", "\\ a b\\ "),
            ("  ", "\\ \\ "),
            ("a,b=c+d<e>f#g;h\"i\\j", "a\\,b\\=c\\+d\\<e\\>f\\#g\\;h\\\"i\\\\j"),
            ("a\0b", "a\\00b"),
            ("é", "é"),
            ("", ""),
        ] {
            assert_eq!(escaped(text), expected, "{text:?}");
        }
        assert_eq!(hexadecimal(12, &[7; 200])[..8], *"0c81c807");
    }
}
