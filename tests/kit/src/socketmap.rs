//! A socketmap server with fixed replies. A test checks it against Postfix's client.
use std::{
    collections::HashMap,
    fs::{self, Permissions},
    io::{BufRead, BufReader, Read, Write},
    os::unix::{
        fs::PermissionsExt,
        net::{UnixListener, UnixStream},
    },
    thread,
};

/// A server on a Unix socket that every user may reach. Dropping it removes the socket.
#[derive(Debug)]
pub struct Socketmap {
    folder: tempfile::TempDir,
}

impl Socketmap {
    /// Serves these pairs of a request, in lower case, and its reply. Other requests get NOTFOUND.
    pub fn start(replies: &[(&str, &str)]) -> Self {
        Self::hanging_up_after(usize::MAX, replies)
    }

    /// Like [`Self::start`], but closes each connection after `count` replies.
    pub fn hanging_up_after(count: usize, replies: &[(&str, &str)]) -> Self {
        let server = Self { folder: tempfile::tempdir().unwrap() };
        let listener = UnixListener::bind(server.socket()).unwrap();
        fs::set_permissions(server.folder.path(), Permissions::from_mode(0o755)).unwrap();
        fs::set_permissions(server.socket(), Permissions::from_mode(0o666)).unwrap();
        let replies: HashMap<_, _> =
            replies.iter().map(|&(request, reply)| (request.to_owned(), reply.to_owned())).collect();
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let mut stream = BufReader::new(stream);
                let replies = replies.clone();
                thread::spawn(move || (0..count).try_for_each(|_| answer(&mut stream, &replies)));
            }
        });
        server
    }

    /// Returns the path of the socket.
    pub fn socket(&self) -> String {
        format!("{}/socket", self.folder.path().display())
    }

    /// Returns a Directory document named `corp` with the maps `alias`, `mailbox` and `shared`.
    pub fn document(&self) -> String {
        format!(
            "kind: Directory\nname: corp\nprotocol: socketmap\nurl: unix:{}\ntimeout: 20s\n\
             maps: {{ aliases: alias, recipients: [mailbox, shared] }}\n",
            self.socket()
        )
    }
}

fn answer(stream: &mut BufReader<UnixStream>, replies: &HashMap<String, String>) -> Option<()> {
    let mut length = Vec::new();
    stream.read_until(b':', &mut length).ok()?;
    let length: u64 = String::from_utf8(length).ok()?.strip_suffix(':')?.parse().ok()?;
    let mut request = String::new();
    stream.by_ref().take(length + 1).read_to_string(&mut request).ok()?;
    let reply = replies.get(&request.strip_suffix(',')?.to_lowercase());
    let reply = reply.map_or("NOTFOUND ", String::as_str);
    write!(stream.get_mut(), "{}:{reply},", reply.len()).ok()
}
