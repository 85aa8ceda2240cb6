//! The HTTP client against a server with prepared responses.

use std::assert_matches;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use serde_json::json;
use synod_rig::http::{CallError, Client};
use synod_rig::{Port, WAIT_MAX};

/// Reads a request, and returns its head.
fn read_request(stream: &mut BufReader<TcpStream>) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).expect("a request"), 0);
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.read_exact(&mut vec![0; length.unwrap_or(0)]).expect("a body");
    head
}

/// A client of a server that accepts one connection for each list, sends its responses, and closes
/// it.
fn client(connections: &'static [&'static [&'static str]]) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    thread::spawn(move || {
        for responses in connections {
            let mut stream = BufReader::new(listener.accept().expect("a connection").0);
            for response in *responses {
                read_request(&mut stream);
                stream.get_mut().write_all(response.as_bytes()).expect("it is open");
            }
        }
    });
    Client::new(address).with_timeout(WAIT_MAX)
}

/// Each way to end a body is understood, and one connection serves all requests.
#[test]
fn bodies_end_by_length_by_chunks_or_with_the_connection() {
    let mut client = client(&[&[
        "HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\nX-Own: Value\r\n\r\nno",
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\ntrailer: 1\r\n\r\n",
        "HTTP/1.1 204 No Content\r\n\r\n",
        "HTTP/1.1 200 OK\r\n\r\nup_total 1\nup 2.5\n",
    ]]);
    let response = client.get("/").expect("a response");
    assert_eq!((response.status, response.header("x-own")), (404, Some("Value")));
    assert_eq!(response.text(), "no");
    assert_eq!(client.get("/").expect("a response").text(), "abc");
    assert_eq!(client.get("/").expect("a response").status, 204);
    assert_eq!(client.metric("up").expect("a response"), Some(2.5));
}

/// An incomplete response is an error and is not retried; the next request connects again.
#[test]
fn a_lost_response_differs_from_a_refusal() {
    let mut client = client(&[
        &["HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n{}"],
        &["HTTP/1.1 400 Bad Request\r\ncontent-length: 10\r\n\r\n{\"code\":3}"],
    ]);
    assert!(matches!(client.call("/v3/kv/put", &json!({})), Err(CallError::Lost(_))));
    let refusal = client.call("/v3/kv/put", &json!({}));
    assert_matches!(&refusal, Err(CallError::Refused(error)) if error["code"] == 3);
}

/// A write whose kept connection closes without a response is not sent again, although the server
/// would accept it.
#[test]
fn a_write_is_never_sent_twice() {
    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n1";
    let mut client = client(&[&[OK, ""], &[OK]]);
    let mut put = || {
        client.connect().expect("a connection");
        client.call("/v3/kv/put", &json!({}))
    };
    assert_matches!([put(), put(), put()], [Ok(_), Err(CallError::Lost(_)), Ok(_)]);
}

/// A line of a stream is returned before the response ends, also when chunks split it.
#[test]
fn a_stream_is_read_as_it_arrives() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut client = Client::new(listener.local_addr().expect("an address")).with_timeout(WAIT_MAX);
    client.headers.push(("host".to_owned(), "own".to_owned()));
    let server = thread::spawn(move || {
        let mut stream = BufReader::new(listener.accept().expect("a connection").0);
        let head = read_request(&mut stream);
        let response = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n2\r\nb\n";
        stream.get_mut().write_all(response.as_bytes()).expect("it is open");
        (head, stream)
    });
    let mut line = String::new();
    client.stream("/v3/watch", "").expect("a head").body.read_line(&mut line).expect("a line");
    assert_eq!(line, "ab\n");
    let (head, _open) = server.join().expect("no panic");
    assert!(head.contains("host: own") && !head.contains("127.0.0.1"), "{head}");
}

/// Nothing listens on a reserved port.
#[test]
fn a_reserved_port_refuses_connections() {
    let port = Port::reserve().expect("a port");
    let error = Client::new(port.address()).get("/").expect_err("nothing listens");
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}
