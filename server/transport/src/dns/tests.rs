use simple_dns::rdata::{PTR, RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord};
use tokio::net::TcpListener;

use super::*;

fn resolver(servers: Vec<SocketAddr>, search: &[&str], dots: usize) -> Resolver {
    Resolver {
        servers,
        search: search.iter().map(|domain| (*domain).to_owned()).collect(),
        dots,
        timeout: Duration::from_secs(60),
        attempts: 1,
        only_tcp: false,
    }
}

#[test]
fn reads_resolv_conf_as_go() {
    let text = "# a comment\nnameserver 10.0.0.1\nnameserver fe80::1\nnameserver nonsense\nnameserver 10.0.0.2\n\
                nameserver 10.0.0.3\ndomain other.example\nsearch ns.svc.cluster.local. svc.cluster.local\n\
                options ndots:5 timeout:0 attempts:3 unknown use-vc\n";
    let read = Resolver::read(text.as_bytes());
    let address = |text: &str| SocketAddr::new(text.parse().expect("an address"), 53);
    assert_eq!(
        read.servers,
        [address("10.0.0.1"), address("fe80::1"), address("10.0.0.2")]
    );
    assert_eq!(read.search, ["ns.svc.cluster.local", "svc.cluster.local"]);
    assert_eq!((read.dots, read.attempts, read.only_tcp), (5, 3, true));
    assert_eq!(read.timeout, Duration::from_secs(1));
    let none = Resolver::read(b"");
    assert_eq!(none.servers, [address("127.0.0.1"), address("::1")]);
    assert_eq!((none.dots, none.attempts), (1, 2));
    assert_eq!(none.timeout, Duration::from_secs(5));
}

#[test]
fn adds_the_search_domains_to_names() {
    let names = |dots, name: &str| resolver(Vec::new(), &["a", "b.c"], dots).names(name);
    assert_eq!(
        names(3, "_s._tcp.x"),
        ["_s._tcp.x.a", "_s._tcp.x.b.c", "_s._tcp.x"]
    );
    assert_eq!(
        names(2, "_s._tcp.x"),
        ["_s._tcp.x", "_s._tcp.x.a", "_s._tcp.x.b.c"]
    );
    assert_eq!(names(5, "_s._tcp.x."), ["_s._tcp.x"]);
}

/// The response of a test's name server to a question.
type Responder = fn(&mut Packet<'_>, &str);

fn answer(question: &[u8], fill: Responder) -> Vec<u8> {
    let question = Packet::parse(question).expect("a request");
    let name = question.questions[0].qname.to_string();
    let mut reply = Packet::new_reply(question.id());
    reply.set_flags(PacketFlag::RECURSION_AVAILABLE);
    reply.questions = question.questions.clone();
    fill(&mut reply, &name);
    reply.build_bytes_vec_compressed().expect("bytes")
}

fn push(reply: &mut Packet<'_>, priority: u16, host: &'static str) {
    let target = Name::new_unchecked(host);
    let srv = SRV {
        priority,
        weight: 7,
        port: 2380,
        target,
    };
    let name = Name::new_unchecked("alias.example");
    reply
        .answers
        .push(ResourceRecord::new(name, CLASS::IN, 1, RData::SRV(srv)));
}

/// Starts a name server with one response for datagrams and one for streams.
async fn serve(datagram: Responder, stream: Responder) -> SocketAddr {
    let (tcp, udp, address) = loop {
        let tcp = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let address = tcp.local_addr().expect("an address");
        match UdpSocket::bind(address).await {
            // A port that is free for TCP may be in use for UDP.
            Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {}
            udp => break (tcp, udp.expect("bound"), address),
        }
    };
    tokio::spawn(async move {
        let mut question = [0; 512];
        while let Ok((length, from)) = udp.recv_from(&mut question).await {
            let reply = answer(&question[..length], datagram);
            // An invalid response and one to another query arrive first, as if they were forged.
            let mut forged = reply.clone();
            forged[0] = !forged[0];
            for bytes in [reply[..3].to_vec(), forged, reply] {
                udp.send_to(&bytes, from).await.expect("sent");
            }
        }
    });
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = tcp.accept().await {
            let length = socket.read_u16().await.expect("a length");
            let mut question = vec![0; length.into()];
            socket.read_exact(&mut question).await.expect("a request");
            let reply = answer(&question, stream);
            let length = u16::try_from(reply.len()).expect("short");
            socket.write_u16(length).await.expect("written");
            socket.write_all(&reply).await.expect("written");
        }
    });
    address
}

fn two(reply: &mut Packet<'_>, _: &str) {
    push(reply, 9, "m2.example");
    push(reply, 1, "m1.example");
}

fn nothing(_: &mut Packet<'_>, _: &str) {}

fn unknown(reply: &mut Packet<'_>, _: &str) {
    *reply.rcode_mut() = RCODE::NameError;
}

fn broken(reply: &mut Packet<'_>, _: &str) {
    *reply.rcode_mut() = RCODE::ServerFailure;
}

fn too_long(reply: &mut Packet<'_>, _: &str) {
    reply.set_flags(PacketFlag::TRUNCATION);
}

fn only_below_a(reply: &mut Packet<'_>, name: &str) {
    match name {
        "_s._tcp.x.a" => two(reply, name),
        _ => unknown(reply, name),
    }
}

async fn hosts(resolver: &Resolver) -> Result<Vec<String>, String> {
    let result = resolver.srv("s", "x").await;
    let hosts = |records: Vec<Srv>| records.into_iter().map(|record| record.host).collect();
    result.map(hosts).map_err(|error| error.to_string())
}

#[tokio::test]
async fn sorts_records_by_priority_and_repeats_truncated_queries_over_tcp() {
    for (datagram, stream) in [(two as Responder, nothing as Responder), (too_long, two)] {
        let server = serve(datagram, stream).await;
        let actual = hosts(&resolver(vec![server], &[], 1)).await;
        assert_eq!(
            actual,
            Ok(vec!["m1.example".to_owned(), "m2.example".to_owned()])
        );
    }
}

#[tokio::test]
async fn skips_failed_name_servers_and_accepts_empty_responses() {
    let (failing, two) = (serve(broken, nothing).await, serve(two, nothing).await);
    let result = hosts(&resolver(vec![failing, two], &[], 1)).await;
    assert_eq!(result.map(|hosts| hosts.len()), Ok(2));
    for without_records in [unknown as Responder, nothing] {
        let server = serve(without_records, nothing).await;
        let result = hosts(&resolver(vec![server, two], &[], 1)).await;
        let text = format!("lookup _s._tcp.x on {server}: no such host");
        assert_eq!(result, Err(text));
    }
    let result = hosts(&resolver(vec![failing], &[], 1)).await;
    let text = format!("lookup _s._tcp.x on {failing}: server misbehaving");
    assert_eq!(result, Err(text));
}

#[tokio::test]
async fn asks_the_next_name_server_after_a_timeout() {
    let bind = || std::net::UdpSocket::bind("127.0.0.1:0").expect("bound");
    let unresponsive = [bind(), bind()];
    let address = |index: usize| unresponsive[index].local_addr().expect("an address");
    let resolver = Resolver {
        timeout: Duration::from_millis(100),
        ..resolver(vec![address(0), address(1)], &[], 1)
    };
    let text = format!("lookup _s._tcp.x on {}: i/o timeout", address(1));
    assert_eq!(hosts(&resolver).await, Err(text));
}

#[tokio::test]
async fn tries_the_next_search_domain_for_unknown_names() {
    let server = serve(only_below_a, nothing).await;
    let result = hosts(&resolver(vec![server], &["b", "a"], 1)).await;
    assert_eq!(result.map(|hosts| hosts.len()), Ok(2));
}

fn names(reply: &mut Packet<'_>, name: &str) {
    assert_eq!(name, "1.2.0.192.in-addr.arpa");
    for host in ["192-0-2-1.default.pod", "m1.members.default.svc"] {
        let data = RData::PTR(PTR(Name::new_unchecked(host)));
        let name = Name::new_unchecked("1.2.0.192.in-addr.arpa");
        reply
            .answers
            .push(ResourceRecord::new(name, CLASS::IN, 1, data));
    }
}

#[tokio::test]
async fn returns_all_names_of_an_address() {
    let server = serve(names, nothing).await;
    let address = "192.0.2.1".parse().expect("an address");
    let names = resolver(vec![server], &[], 1).names_of(address).await;
    assert_eq!(names, ["192-0-2-1.default.pod", "m1.members.default.svc"]);
    let name = reverse("2001:db8::567:89ab".parse().expect("an address"));
    // As in RFC 3596, section 2.5, except for the prefix.
    assert!(name.starts_with("b.a.9.8.7.6.5.0.0."), "{name}");
    assert!(name.ends_with(".8.b.d.0.1.0.0.2.ip6.arpa"), "{name}");
}
