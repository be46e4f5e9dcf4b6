//! Takes new locks with redis-rs, which asks the Sentinel ports for the leader. Prints the time of each lock in ms.
//! Arguments: the Sentinel ports. PASSWORD is that of the leader.

use rand::random;
use redis::sentinel::{SentinelClient, SentinelNodeConnectionInfo, SentinelServerType};
use redis::{RedisConnectionInfo, RedisResult};
use std::time::{Duration, SystemTime};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let nodes = std::env::args().skip(1).map(|port| format!("redis://127.0.0.1:{port}")).collect();
    let login = std::env::var("PASSWORD").ok().map(|password| RedisConnectionInfo::default().set_password(password));
    let login = login.map(|login| SentinelNodeConnectionInfo::default().set_redis_connection_info(login));
    let mut client = SentinelClient::build(nodes, "mymaster".to_owned(), login, SentinelServerType::Master)
        .expect("valid addresses");
    loop {
        if let Err(error) = take_locks_of_one_leader(&mut client).await {
            eprintln!("{error}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

async fn take_locks_of_one_leader(client: &mut SentinelClient) -> RedisResult<()> {
    let mut connection = client.get_async_connection().await?;
    loop {
        let key = random::<u64>();
        let mut request = redis::cmd("SET");
        request.arg(key).arg("token").arg("NX").arg("PX").arg(30_000).exec_async(&mut connection).await?;
        println!("{}", SystemTime::UNIX_EPOCH.elapsed().expect("a time after 1970").as_millis());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
