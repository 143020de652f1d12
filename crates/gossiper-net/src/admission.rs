//! Which nodes may join, and their addresses.

use std::path::Path;
use std::str::FromStr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Instant;
use std::{fmt, fs, io, iter};

use data_encoding::HEXLOWER_PERMISSIVE;
use gossiper_member::cluster::members::{
    Cluster, Fingerprint, HOST_MAX, Key, Member, NAME_MAX, is_name,
};
use gossiper_member::node::past::Past;
use iroh::{EndpointId, SecretKey};

/// Changing this expels every node.
const KEY_CONTEXT: &str = "gossiper/1 key of a node, from the cluster's secret and the node's name";
const PROOF_CONTEXT: &str = "gossiper/1 proof that a node has the cluster's secret";
/// Changing this makes every data folder foreign.
const FINGERPRINT_CONTEXT: &str = "gossiper/1 fingerprint of the cluster's secret";
/// How many secrets a node may have at once. Their proofs must fit into the first packet.
const SECRETS_MAX: usize = 4;

/// 32 random bytes that only the nodes of a cluster know.
///
/// A node that knows the secret can take any name. To expel a node, change the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl Secret {
    /// A new random secret.
    #[must_use]
    pub fn generate() -> Self {
        Self(SecretKey::generate().to_bytes())
    }

    /// Reads a secret from a file that contains its [text](Self::to_text). Of several, it takes the first.
    ///
    /// # Errors
    ///
    /// If the file can't be read, or doesn't contain a secret.
    pub fn from_file(path: impl AsRef<Path>) -> io::Result<Self> {
        Ok(Self::all_from_file(path)?.swap_remove(0))
    }

    /// Reads one to four secrets from a file, one per line. See [`Admission::secrets`].
    ///
    /// # Errors
    ///
    /// If the file can't be read, or contains anything else.
    pub fn all_from_file(path: impl AsRef<Path>) -> io::Result<Vec<Self>> {
        let path = path.as_ref();
        let bytes = fs::read(path).map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        })?;
        let invalid =
            |why| io::Error::new(io::ErrorKind::InvalidData, format!("{}{why}", path.display()));
        let (text, _, has_errors) = encoding_rs::UTF_8.decode(&bytes);
        // UTF-16 without a byte order mark shows by its NULs.
        if has_errors || text.contains('\0') {
            let why = ": it is neither UTF-8, nor UTF-16 with a byte order mark: save it as UTF-8";
            return Err(invalid(why.into()));
        }
        let lines = (1..).zip(text.lines());
        let lines = Vec::from_iter(lines.filter(|(_, line)| !line.trim().is_empty()));
        match lines.len() {
            0 | 1 => Ok(vec![text.parse().map_err(|error| invalid(format!(": {error}")))?]),
            2..=SECRETS_MAX => {
                let parse = |(at, line): (u32, &str)| {
                    line.parse().map_err(|it| format!(", line {at}: {it}"))
                };
                lines.into_iter().map(parse).collect::<Result<_, _>>().map_err(invalid)
            }
            _ => Err(invalid(format!(": write at most {SECRETS_MAX} secrets, one per line"))),
        }
    }

    /// The secret as 64 hexadecimal digits.
    #[must_use]
    pub fn to_text(&self) -> String {
        HEXLOWER_PERMISSIVE.encode(&self.0)
    }

    /// The key for the endpoint of the node with this name.
    #[must_use]
    pub fn key_for(&self, name: &str) -> SecretKey {
        let mut hasher = blake3::Hasher::new_derive_key(KEY_CONTEXT);
        hasher.update(&self.0).update(name.as_bytes());
        SecretKey::from_bytes(hasher.finalize().as_bytes())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl FromStr for Secret {
    type Err = InvalidSecret;

    fn from_str(text: &str) -> Result<Self, InvalidSecret> {
        // A line of joined files can begin with a byte order mark.
        let digits = text.trim_start_matches('\u{feff}').trim();
        let bytes = HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map_err(|_| InvalidSecret)?;
        bytes.try_into().map(Self).map_err(|_| InvalidSecret)
    }
}

/// The text isn't a [`Secret`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a secret has 64 hexadecimal digits")]
pub struct InvalidSecret;

/// Decides which nodes belong to the cluster.
#[derive(Clone, Debug)]
pub struct Admission(Rule);

#[derive(Clone)]
enum Rule {
    /// Clones share them.
    Secret(Arc<RwLock<Vec<Secret>>>),
    Check(Arc<NameOf>),
}

type NameOf = dyn Fn(&EndpointId) -> Option<String> + Send + Sync;

impl fmt::Debug for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Secret(_) => "Secret",
            Self::Check(_) => "Check",
        })
    }
}

impl Admission {
    /// Admits nodes whose key is derived from this secret and their name. See [`Secret::key_for`].
    #[must_use]
    pub fn secret(secret: Secret) -> Self {
        Self::secrets([secret])
    }

    /// Admits nodes with any of up to four secrets, so that a cluster can
    /// [change](crate::Gossiper::set_secrets) its secret without a pause.
    pub fn secrets(secrets: impl IntoIterator<Item = Secret>) -> Self {
        let admission = Self(Rule::Secret(Arc::default()));
        admission.set_secrets(secrets);
        admission
    }

    pub(crate) fn set_secrets(&self, new: impl IntoIterator<Item = Secret>) {
        if let Rule::Secret(secrets) = &self.0 {
            let new = new.into_iter().take(SECRETS_MAX).collect();
            *secrets.write().unwrap_or_else(PoisonError::into_inner) = new;
        }
    }

    /// A copy whose secrets change apart from these.
    pub(crate) fn detached(self) -> Self {
        if self.has_secret() { Self::secrets(self.each_secret(Secret::clone)) } else { self }
    }

    pub(crate) fn has_secret(&self) -> bool {
        matches!(self.0, Rule::Secret(_))
    }

    fn each_secret<T>(&self, each: impl Fn(&Secret) -> T) -> Vec<T> {
        let Rule::Secret(secrets) = &self.0 else { return Vec::new() };
        secrets.read().unwrap_or_else(PoisonError::into_inner).iter().map(each).collect()
    }

    /// Names the secrets, in the order of [`keys_of`](Self::keys_of).
    pub(crate) fn fingerprints(&self) -> Vec<Fingerprint> {
        self.each_secret(|secret| {
            let bytes = blake3::derive_key(FINGERPRINT_CONTEXT, &secret.0);
            Fingerprint(u64::from_le_bytes(bytes.as_chunks().0[0]))
        })
    }

    /// The cluster that a folder belongs to.
    pub(crate) fn cluster(&self, past: &Past, merges: bool) -> Cluster {
        let secrets = self.fingerprints();
        let has_made = |secret, member: &Member| {
            iter::zip(&secrets, self.keys_of(&member.name)).any(|it| it == (&secret, member.key))
        };
        past.cluster(&secrets, has_made, merges, Instant::now())
    }

    /// Signs a statement with each secret.
    pub(crate) fn proofs(&self, statement: &[u8]) -> Vec<[u8; 32]> {
        let key = |secret: &Secret| blake3::derive_key(PROOF_CONTEXT, &secret.0);
        self.each_secret(|secret| blake3::keyed_hash(&key(secret), statement).into())
    }

    pub(crate) fn is_proved(&self, statement: &[u8], proofs: &[[u8; 32]]) -> bool {
        // Hashes are compared in constant time.
        let mut own = self.proofs(statement).into_iter().map(blake3::Hash::from);
        own.any(|own| proofs.iter().any(|proof| own == *proof))
    }

    /// For applications whose endpoints have their own keys. `name_of` returns the name of the node
    /// with this key, or `None` if it doesn't belong to the cluster. It is called for every new
    /// connection.
    pub fn check(name_of: impl Fn(&EndpointId) -> Option<String> + Send + Sync + 'static) -> Self {
        Self(Rule::Check(Arc::new(name_of)))
    }

    /// The name that the application's own check has for a key.
    pub(crate) fn name_of(&self, key: &EndpointId) -> Option<String> {
        match &self.0 {
            Rule::Secret(_) => None,
            Rule::Check(name_of) => name_of(key),
        }
    }

    /// Whether the node with this key belongs to the cluster and has this name.
    pub(crate) fn admits(&self, name: &str, key: &Key) -> bool {
        match &self.0 {
            Rule::Secret(_) => self.keys_of(name).contains(key),
            Rule::Check(name_of) => {
                EndpointId::from_bytes(&key.0).is_ok_and(|id| name_of(&id).as_deref() == Some(name))
            }
        }
    }

    /// The keys that the secrets give a node of this name.
    pub(crate) fn keys_of(&self, name: &str) -> Vec<Key> {
        self.each_secret(|secret| to_key(&secret.key_for(name).public()))
    }

    /// The key of the node at an address.
    pub(crate) fn key_at(&self, address: &Address) -> Result<Option<Key>, UnknownKey> {
        match &address.node {
            Node::Key(key) => Ok(Some(to_key(key))),
            _ if !self.has_secret() => Err(UnknownKey(address.clone())),
            Node::Any => Ok(None),
            Node::Name(name) => Ok(self.keys_of(name).first().copied()),
        }
    }
}

/// The key of an endpoint, as the member list has it.
pub(crate) fn to_key(id: &EndpointId) -> Key {
    Key(*id.as_bytes())
}

/// Without a cluster secret, a node's key can't be derived from its name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}: without a cluster secret, write <endpoint id>@{host}", host = .0.host)]
pub struct UnknownKey(Address);

/// A node's address: `name@host:port` or `<endpoint id>@host:port`.
///
/// The host is a DNS name or an IP address. DNS names are resolved again for every connection
/// attempt. Parsing refuses `host:port` without a name, so use [`Address::any`] for that form.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address {
    node: Node,
    pub(crate) host: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Node {
    Name(String),
    Key(EndpointId),
    Any,
}

impl Address {
    /// All nodes at `host:port`, whatever their names. The host may be a DNS name with many addresses,
    /// as in Kubernetes. These nodes must use [`Gossiper::router`](crate::Gossiper::router).
    ///
    /// # Errors
    ///
    /// If the host or the port is missing.
    pub fn any(host: &str) -> Result<Self, InvalidAddress> {
        check_host(host).map(|()| Self { node: Node::Any, host: host.to_owned() })
    }

    pub(crate) fn name(&self) -> Option<&str> {
        if let Node::Name(name) = &self.node { Some(name) } else { None }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.node {
            Node::Name(name) => write!(f, "{name}@{}", self.host),
            Node::Any => f.write_str(&self.host),
            Node::Key(key) => write!(f, "{key}@{}", self.host),
        }
    }
}

impl FromStr for Address {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let (node, host) = text.split_once('@').ok_or(InvalidAddress::NoName)?;
        check_host(host)?;
        let node = match node.parse() {
            Ok(key) => Node::Key(key),
            Err(_) if is_name(node) => Node::Name(node.to_owned()),
            Err(_) => return Err(InvalidAddress::Name),
        };
        Ok(Self { node, host: host.to_owned() })
    }
}

/// The reason why text isn't a valid [`Address`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidAddress {
    /// There is no `@`.
    #[error("an address needs the node's name, like in n1@10.0.0.7:7000")]
    NoName,
    /// The name is empty, too long, or has characters that names can't have.
    #[error("a name has 1 to {NAME_MAX} bytes, without spaces and @")]
    Name,
    /// There is no host.
    #[error("an address needs a host, like in n1@10.0.0.7:7000")]
    NoHost,
    /// There is no port, or it isn't a number from 1 to 65535.
    #[error("an address needs a port, like in n1@10.0.0.7:7000")]
    NoPort,
    /// The host contains a colon.
    #[error("write an IPv6 address in brackets, like in n1@[::1]:7000")]
    NoBrackets,
}

/// Checks `host:port`.
pub(crate) fn check_host(text: &str) -> Result<(), InvalidAddress> {
    let (host, port) = text.rsplit_once(':').ok_or(InvalidAddress::NoPort)?;
    if !port.parse().is_ok_and(|port: u16| port > 0) {
        return Err(InvalidAddress::NoPort);
    }
    if host.is_empty() || text.len() > HOST_MAX || host.contains(char::is_whitespace) {
        return Err(InvalidAddress::NoHost);
    }
    if host.contains(':') && text.parse::<std::net::SocketAddr>().is_err() {
        return Err(InvalidAddress::NoBrackets);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_another_key_in_each_cluster_and_under_each_name() {
        let (ours, theirs) = (Secret::generate(), Secret::generate());
        let key = ours.key_for("a").public();
        assert_eq!(ours.to_text().parse::<Secret>().unwrap().key_for("a").public(), key);
        let key = to_key(&key);
        let admission = Admission::secret(ours);
        assert!(admission.admits("a", &key));
        assert!(!admission.admits("b", &key));
        assert!(!admission.admits("a", &to_key(&theirs.key_for("a").public())));
    }

    #[test]
    fn keys_stay_the_same_in_later_versions() {
        let secret: Secret = "07".repeat(32).parse().unwrap();
        let key = "befa6957de8819dac593e9d3f56890f14d4a59ef5e4c52b427221a940b0adfea";
        assert_eq!(secret.key_for("a").public().to_string(), key);
    }

    #[test]
    fn an_application_can_name_the_keys_itself() {
        let key = SecretKey::generate().public();
        let admission = Admission::check(move |other| (*other == key).then(|| "a".to_owned()));
        assert!(admission.admits("a", &to_key(&key)));
        assert!(!admission.admits("b", &to_key(&key)));
        assert!(!admission.admits("a", &to_key(&SecretKey::generate().public())));
        let by_key = format!("{key}@localhost:7000").parse().unwrap();
        assert_eq!(admission.key_at(&by_key), Ok(Some(to_key(&key))));
        let error = admission.key_at(&"a@localhost:7000".parse().unwrap()).unwrap_err();
        assert_eq!(
            error.to_string(),
            "a@localhost:7000: without a cluster secret, write <endpoint id>@localhost:7000"
        );
    }

    #[test]
    fn a_secret_file_may_have_a_mark_and_spaces_and_must_have_a_secret() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.key");
        let secret = Secret::generate();
        for (before, after) in [("", "\n"), ("\u{feff}", "\r\n"), (" ", " \n\n")] {
            fs::write(&path, format!("{before}{}{after}", secret.to_text())).unwrap();
            assert_eq!(Secret::from_file(&path).unwrap(), secret, "{before:?}, {after:?}");
        }
        let text = format!("\u{feff}{}\r\n", secret.to_text().to_uppercase());
        let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        fs::write(&path, &utf16).unwrap();
        assert_eq!(Secret::from_file(&path).unwrap(), secret);
        for undecodable in [&utf16[2..], b"gr\xfcn"] {
            fs::write(&path, undecodable).unwrap();
            let error = Secret::from_file(&path).unwrap_err().to_string();
            assert!(error.ends_with("with a byte order mark: save it as UTF-8"), "{error}");
        }
        for wrong in ["", "12", &"x".repeat(64), &"0".repeat(63), &"0".repeat(66)] {
            fs::write(&path, wrong).unwrap();
            let error = Secret::from_file(&path).unwrap_err().to_string();
            assert!(error.ends_with("cluster.key: a secret has 64 hexadecimal digits"), "{error}");
        }
    }

    #[test]
    fn addresses_print_as_they_were_written() {
        let key = SecretKey::generate().public();
        for text in
            ["n1@10.0.0.7:7000", "n1@[::1]:7000", "n1@n1.gossip:1", &format!("{key}@h:65535")]
        {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn a_wrong_address_says_what_is_wrong() {
        use InvalidAddress::{Name, NoBrackets, NoHost, NoName, NoPort};
        let long = format!("{}@h:1", "n".repeat(65));
        for (text, error) in [
            ("10.0.0.7:7000", NoName),
            ("@10.0.0.7:7000", Name),
            ("n 1@10.0.0.7:7000", Name),
            (&long, Name),
            ("n1@:7000", NoHost),
            ("n1@10.0.0.7", NoPort),
            ("n1@10.0.0.7:0", NoPort),
            ("n1@10.0.0.7:70000", NoPort),
            ("n1@::1:7000", NoBrackets),
        ] {
            assert_eq!(text.parse::<Address>(), Err(error), "{text}");
        }
    }
}
