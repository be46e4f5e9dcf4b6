//! The floor: a server that parses nothing and stores nothing. It answers each read with `+OK`, so its CPU time is that
//! of the kernel for one request and one reply. No server can be faster without a pipeline.

use crate::load::Crowd;
use crate::report::{self, Figures, Row};
use crate::server::Server;
use crate::workloads::{Loaded, Workload};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::SocketAddr;

/// The name by which `benches/run` selects this comparison.
pub(crate) const NAME: &str = "floor";
/// With this argument, the program of the benchmark is that server.
pub(crate) const ARGUMENT: &str = "--floor";

const LISTENER: Token = Token(0);

/// Serves the port that follows `--port` in `arguments`, until the process is killed.
pub(crate) fn serve(arguments: &[String]) -> io::Result<()> {
    let port = arguments.iter().skip_while(|argument| *argument != "--port").nth(1).and_then(|port| port.parse().ok());
    let mut listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], port.ok_or(io::ErrorKind::InvalidInput)?)))?;
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let (mut clients, mut accepted) = (HashMap::<Token, TcpStream>::new(), 0);
    let (mut buffer, mut answered) = (vec![0; 64 * 1024], Vec::new());
    loop {
        poll.poll(&mut events, None)?;
        for token in events.iter().map(mio::event::Event::token) {
            if let Some(client) = clients.get_mut(&token) {
                match client.read(&mut buffer) {
                    Ok(1..) => answered.push(token),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    _ => drop(clients.remove(&token)),
                }
            }
            while token == LISTENER
                && let Ok((mut client, _)) = listener.accept()
            {
                accepted += 1;
                client.set_nodelay(true)?;
                poll.registry().register(&mut client, Token(accepted), Interest::READABLE)?;
                clients.insert(Token(accepted), client);
            }
        }
        // After all reads, as the other servers do: a client then wakes once for several replies.
        for token in answered.drain(..) {
            (&clients[&token]).write_all(b"+OK\r\n")?;
        }
    }
}

/// Measures `holdfast` and the floor with the same requests. No workload may have a pipeline. Returns a table.
pub(crate) fn compare(holdfast: &Server, loaded: &Loaded, workloads: &[Workload], rounds: usize) -> io::Result<String> {
    let floor = Server::start(NAME, &std::env::current_exe()?, &[ARGUMENT])?;
    let mut rows = Vec::new();
    for workload in workloads {
        workload.prepare(holdfast, loaded)?;
        let mut figures = vec![Figures::default(); 2];
        for _ in 0..rounds {
            for (server, figures) in [holdfast, &floor].into_iter().zip(&mut figures) {
                let script = |index| workload.script(loaded, index);
                let mut crowd = Crowd::connect(server.address, workload.connections, script)?;
                crowd.run(workload.operations / 10)?;
                figures.measure(|| server.cpu_seconds(), || crowd.run(workload.operations))?;
            }
        }
        rows.push(Row { name: workload.name, figures });
    }
    Ok(format!("\n{}", report::table(&[holdfast.name, NAME], &rows)))
}
