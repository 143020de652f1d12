//! The API's certificate.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode as _, Reader as _, SliceReader, Tag, Tagged as _};
use gossiperd_api::access::Text;
use rustls::ServerConfig;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::Failure;
use crate::memory::lock;
use crate::secret::warn_if_public;

/// The name of HTTP/2 in a handshake.
pub(crate) const H2: &[u8] = b"h2";

/// A handshake uses the certificate that was loaded last. Open connections don't notice a reload.
pub(crate) struct Tls {
    chain_file: PathBuf,
    key_file: PathBuf,
    loaded: Mutex<Loaded>,
}

struct Loaded {
    config: Arc<ServerConfig>,
    expiry: SystemTime,
}

impl Tls {
    pub(crate) fn new(chain_file: &Path, key_file: &Path) -> Result<Self, Failure> {
        let loaded = Mutex::new(load(chain_file, key_file)?);
        Ok(Self { chain_file: chain_file.into(), key_file: key_file.into(), loaded })
    }

    /// Reads both files again. After an error, the old certificate stays.
    pub(crate) fn reload(&self) -> Result<(), Failure> {
        let loaded = load(&self.chain_file, &self.key_file)?;
        *lock(&self.loaded) = loaded;
        Ok(())
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        lock(&self.loaded).config.clone().into()
    }

    pub(crate) fn expiry(&self) -> SystemTime {
        lock(&self.loaded).expiry
    }
}

fn load(chain_file: &Path, key_file: &Path) -> Result<Loaded, Failure> {
    let chain_name = format!("--tls-cert {}", chain_file.display());
    let key_name = format!("--tls-key {}", key_file.display());
    let chain = read_chain(chain_file).map_err(|why| format!("{chain_name}: {why}"))?;
    let key = read_key(key_file).map_err(|why| format!("{key_name}: {why}"))?;
    let expiry = not_after(&chain[0])
        .ok_or_else(|| format!("{chain_name}: the first certificate is damaged"))?;
    #[expect(deprecated, reason = "iroh uses it as well, and a second provider doubles the build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key);
    let mut config = config.map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => format!(
            "{key_name} isn't the key of the first certificate in {chain_name}: \
             use the matching pair, and put the node's own certificate first"
        ),
        rustls::Error::InvalidCertificate(why) => {
            format!("{chain_name}: TLS needs a valid X.509 v3 certificate ({why})")
        }
        _ => format!("{key_name}: use RSA of 2,048 to 4,096 bits, P-256, P-384, or Ed25519"),
    })?;
    config.alpn_protocols = vec![H2.into(), b"http/1.1".into(), b"http/1.0".into()];
    warn_if_public(key_file);
    if expiry < SystemTime::now() {
        // Peers don't use the certificate, so the node is still of use.
        let expiry = humantime::format_rfc3339_seconds(expiry);
        tracing::warn!("{chain_name} expired at {expiry}, so clients will refuse it");
    }
    Ok(Loaded { config: Arc::new(config), expiry })
}

/// Bytes that aren't text do no harm outside the blocks, as in the attributes that openssl copies from PKCS #12.
fn read_pem(path: &Path) -> Result<String, String> {
    let text = Text::read(path).map_err(|error| error.to_string())?.lossy;
    // Text that is pasted from YAML is indented, and joined files can have a byte order mark in the middle.
    Ok(text.replace('\u{feff}', "").lines().flat_map(|line| [line.trim(), "\n"]).collect())
}

fn lacks_block(label: &str) -> String {
    format!(
        "it has no line `-----BEGIN {label}-----`: give a PEM file in UTF-8, and convert DER or PKCS #12 with openssl"
    )
}

/// Returns at least one certificate.
fn read_chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = read_pem(path)?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match chain {
        Ok(chain) if chain.is_empty() => Err(lacks_block("CERTIFICATE")),
        Ok(chain) => Ok(chain),
        Err(_) => Err("a certificate in it is damaged or cut short".into()),
    }
}

/// The parser's errors can quote the file, so they are left out.
fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let text = read_pem(path)?;
    if text.contains("BEGIN ENCRYPTED") || text.contains(",ENCRYPTED") {
        return Err("the key has a passphrase: remove it with `openssl pkey`".into());
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => lacks_block("PRIVATE KEY"),
        _ => "the key in it is damaged or cut short".into(),
    })
}

/// When a certificate expires (RFC 5280, section 4.1). rustls doesn't tell.
fn not_after(certificate: &[u8]) -> Option<SystemTime> {
    fn fields(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
        let (mut reader, mut fields) = (SliceReader::new(sequence.value()).ok()?, Vec::new());
        while !reader.is_finished() {
            fields.push(reader.decode().ok()?);
        }
        Some(fields)
    }
    let signed = *fields(AnyRef::from_der(certificate).ok()?)?.first()?;
    // The signature's algorithm and the issuer are the sequences before it.
    let validity = fields(signed)?.into_iter().filter(|it| it.tag() == Tag::Sequence).nth(2)?;
    let time = *fields(validity)?.get(1)?;
    let since_epoch = match time.tag() {
        Tag::UtcTime => time.decode_as::<UtcTime>().ok()?.to_unix_duration(),
        _ => time.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
    };
    Some(SystemTime::UNIX_EPOCH + since_epoch)
}
