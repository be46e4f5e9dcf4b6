//! Reads until when a certificate is valid. rustls checks the dates of peers, but reveals none.

use super::certificates::certificates;
use crate::config::Config;
use pkcs8::der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use pkcs8::der::{Decode, Tag, Tagged};
use std::path::Path;

/// The fields of a certificate that say how long a chain is valid.
struct Validity {
    issuer: Vec<u8>,
    subject: Vec<u8>,
    not_after_s: i64,
}

impl Validity {
    /// RFC 5280, section 4.1. It reads no extension, so an unusual one cannot hide the date.
    fn parse(der: &[u8]) -> Option<Self> {
        let [signed, _algorithm, _signature] = Vec::<AnyRef<'_>>::from_der(der).ok()?[..] else { return None };
        let fields: Vec<AnyRef<'_>> = signed.decode_as().ok()?;
        // Version 1 has no field for the version.
        let serial = fields.iter().position(|field| field.tag() == Tag::Integer)?;
        let [_serial, _algorithm, issuer, dates, subject, ..] = fields[serial..] else { return None };
        let [_not_before, not_after] = dates.decode_as::<Vec<AnyRef<'_>>>().ok()?[..] else { return None };
        let since_1970 = match not_after.tag() {
            Tag::UtcTime => not_after.decode_as::<UtcTime>().ok()?.to_unix_duration(),
            _ => not_after.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
        };
        let not_after_s = since_1970.as_secs() as i64;
        Some(Self { issuer: issuer.value().to_vec(), subject: subject.value().to_vec(), not_after_s })
    }

    fn read_all(file: Option<&Path>) -> Vec<Self> {
        file.and_then(|file| certificates(file).ok()).iter().flatten().filter_map(|der| Self::parse(der)).collect()
    }
}

/// Also true if the certificate is malformed.
pub(super) fn has_expired(der: &[u8], now_s: i64) -> bool {
    Validity::parse(der).is_none_or(|validity| validity.not_after_s < now_s)
}

/// The first Unix time at which a certificate in `tls-cert-file` expires, or their authority in `tls-ca-cert-file`.
/// `None` if no port uses TLS.
pub(crate) fn expiry_s(config: &Config) -> Option<i64> {
    let between_nodes = config.is_clustered() && (config.cluster.tls || config.is_cluster_tls_optional());
    let chain = Validity::read_all(config.tls.cert_file.as_deref().filter(|_| config.tls.port != 0 || between_nodes));
    let issuer = &chain.last()?.issuer;
    // While an authority is renewed, the file has its old and its new certificate.
    let authorities = Validity::read_all(config.tls.ca_cert_file.as_deref());
    let authority = authorities.iter().filter(|one| one.subject == *issuer).max_by_key(|one| one.not_after_s);
    chain.iter().chain(authority).map(|one| one.not_after_s).min()
}
