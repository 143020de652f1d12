//! The commands and a node whose certificate is from a private authority.

use std::fs;
use std::process::Command;

use super::scripts::stderr;
use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Process, error_of, stdout, wait_until};

const CERTIFICATES: &str = "
    new() { name=$1; shift; openssl req -x509 -nodes -days 1 -newkey ed25519 -subj /CN=$name \
        -addext subjectAltName=IP:127.0.0.1 -keyout $name.key -out $name.crt \"$@\"; }
    new ca -addext basicConstraints=CA:TRUE
    new other -addext basicConstraints=CA:TRUE
    new node -addext basicConstraints=CA:FALSE -CA ca.crt -CAkey ca.key
    openssl x509 -in ca.crt -outform der -out ca.cer";

#[test]
fn commands_trust_the_authorities_in_the_ca_file() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    let path = |name: &str| cluster.path(name);
    let made = Command::new("sh").args(["-ec", CERTIFICATES]).current_dir(path("")).output();
    assert!(made.as_ref().unwrap().status.success(), "{made:?}");
    let read = |name: &str| fs::read_to_string(path(name)).unwrap();
    let joined = format!("\u{feff}{}\u{feff}{}", read("other.crt"), read("ca.crt"));
    cluster.write("windows.crt", &joined.replace('\n', "\r\n"));
    fs::write(path("utf16.crt"), Vec::from_iter(joined.encode_utf16().flat_map(u16::to_le_bytes)))
        .unwrap();
    cluster.write("junk.crt", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    let serve = |name: &str| {
        let (certificate, key) = (path(&format!("{name}.crt")), path(&format!("{name}.key")));
        cluster.node(name, &["--tls-cert", &certificate, "--tls-key", &key])
    };
    let node = serve("node");
    let url = format!("https://{}", node.api.0);

    for file in ["ca.crt", "ca.cer", "windows.crt", "utf16.crt"] {
        stdout(&["publish", "t", file, "--url", &url, "--ca-file", &path(file)], "");
    }
    let mut command = Command::new(GOSSIPERD);
    command.args(["subscribe", "t", "--reader", "r", "--history", "--url", &url]);
    let output = command.env("GOSSIPERD_CA_FILE", path("ca.crt")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(output.stdout, b"ca.crt\nca.cer\nwindows.crt\nutf16.crt\n");

    // Without the flag, the system's authorities count, which this variable names.
    if cfg!(target_os = "linux") {
        cluster.write("none.crt", "");
        for (file, is_trusted) in [("ca.crt", true), ("other.crt", false), ("none.crt", false)] {
            let mut command = Command::new(GOSSIPERD);
            command.args(["members", "--url", &url]).env_remove("SSL_CERT_DIR");
            let output = command.env("SSL_CERT_FILE", path(file)).output().unwrap();
            assert_eq!(output.status.success(), is_trusted, "{file}: {output:?}");
            assert_eq!(stderr(&output).contains("--ca-file names"), !is_trusted, "{output:?}");
        }
    }

    // An agent reads the file again when it changes.
    stdout(&["set", "t", "k", "1", "--url", &url, "--ca-file", &path("ca.crt")], "");
    cluster.write("bundle.crt", &read("other.crt"));
    fs::create_dir(path("web")).unwrap();
    let mut agent = Command::new(GOSSIPERD);
    agent.args(["sync", "t", &path("web"), "--url", &url, "--ca-file", &path("bundle.crt")]);
    let _agent = Process(agent.stderr(fs::File::create(path("web.log")).unwrap()).spawn().unwrap());
    wait_until("it has refused the node", || read("web.log").contains("is read again"));
    cluster.write("bundle.crt", &read("ca.crt"));
    wait_until("it has its file", || fs::exists(path("web/k")).unwrap());

    let error = error_of(&["members", "--url", &url]);
    assert!(error.contains("--ca-file names the authority"), "{error}");
    let (authority, plain) = (serve("ca"), cluster.node("plain", &[]));
    for (url, file, reason) in [
        (&url, "other.crt", "--ca-file names the authority"),
        (&url, "missing", "missing: No such file"),
        (&url, "ca.key", "ca.key: expected -----BEGIN CERTIFICATE"),
        (&url, "junk.crt", "junk.crt: "),
        (&url.replace("127.0.0.1", "localhost"), "ca.crt", "the host in --url"),
        (&node.api.url(), "ca.crt", "nothing is encrypted"),
        (&format!("https://{}", authority.api.0), "ca.crt", "CA:FALSE"),
        (&format!("https://{}", plain.api.0), "ca.crt", "begin --url with http://"),
    ] {
        let error = error_of(&["members", "--url", url, "--ca-file", &path(file)]);
        assert!(error.contains(reason), "{url} with {file}: {error}");
    }
}
