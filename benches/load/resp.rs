//! A client of the Redis protocol, for requests whose reply is a single line.

use crate::{Client, Result, numbered};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// The requests of one write, and the start of each reply.
#[derive(Default)]
struct Batch {
    requests: String,
    replies: Vec<String>,
}

pub(crate) struct Resp {
    stream: BufReader<TcpStream>,
    batches: Vec<Batch>,
    line: Vec<u8>,
}

impl Resp {
    /// With a `pipeline` above 1, there is only one step, which has so many whole cycles.
    pub(crate) fn new(stream: TcpStream, client: usize, pipeline: usize, steps: &[String]) -> Self {
        let mut batches = Vec::new();
        // holdfast reuses the arguments of a script's last run, so repeating one key would flatter it.
        let cycles = client * pipeline..(client + 1) * pipeline;
        for step in cycles.flat_map(|cycle| steps.iter().map(move |step| numbered(step, cycle))) {
            if pipeline == 1 || batches.is_empty() {
                batches.push(Batch::default());
            }
            let batch = batches.last_mut().expect("there is one");
            let words: Vec<_> = step.split(' ').collect();
            batch.replies.push(words[0].to_owned());
            batch.requests += &format!("*{}\r\n", words.len() - 1);
            batch.requests.extend(words[1..].iter().map(|word| format!("${}\r\n{word}\r\n", word.len())));
        }
        Self { stream: BufReader::new(stream), batches, line: Vec::new() }
    }
}

impl Client for Resp {
    fn steps(&self) -> usize {
        self.batches.len()
    }

    async fn step(&mut self, index: usize) -> Result<()> {
        let batch = &self.batches[index];
        self.stream.write_all(batch.requests.as_bytes()).await?;
        for expected in &batch.replies {
            self.line.clear();
            self.stream.read_until(b'\n', &mut self.line).await?;
            if !self.line.starts_with(expected.as_bytes()) {
                return Err(format!("the reply is '{}', not '{expected}'", self.line.escape_ascii()).into());
            }
        }
        Ok(())
    }
}
