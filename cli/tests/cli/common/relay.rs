//! A relay before a client port, for tests that look at the traffic or change it.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

/// Copies one direction of a connection, from the first socket to the second.
pub(crate) type Forward = Arc<dyn Fn(&TcpStream, &TcpStream) -> io::Result<()> + Send + Sync>;

/// Forwards the data as it is.
pub(crate) fn unchanged() -> Forward {
    Arc::new(|mut from, mut to| io::copy(&mut from, &mut to).map(drop))
}

/// Forwards connections to a port; returns its own.
pub(crate) fn start(port: u16, requests: Forward, responses: Forward) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let own = listener.local_addr().expect("an address").port();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(("127.0.0.1", port)) else { return };
            spawn(&client, &server, requests.clone());
            spawn(&server, &client, responses.clone());
        }
    });
    own
}

fn spawn(from: &TcpStream, to: &TcpStream, forward: Forward) {
    let [from, to] = [from, to].map(|socket| socket.try_clone().expect("a second handle"));
    to.set_nodelay(true).expect("an option");
    thread::spawn(move || {
        let _ = forward(&from, &to);
        let _ = to.shutdown(Shutdown::Both);
    });
}
