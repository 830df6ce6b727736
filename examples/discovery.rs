//! Service discovery. Three instances of a service register, and a caller finds them. One instance crashes and a new
//! one starts, and every call is still answered.
//!
//! Run `cargo run -p menagerie-examples --bin discovery`. It starts an embedded server unless
//! `MENAGERIE_CONNECT=host:port` is set.

mod service;

use std::collections::BTreeMap;
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry, ServiceResolver};
use service::{ExampleResult, with_service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const CALLS: usize = 12;

#[tokio::main]
async fn main() -> ExampleResult {
    with_service(async |hosts| {
        let client = Client::connect(hosts).await?;
        let web = ServiceResolver::<()>::at("/services", "web").on(&client).await?;
        let mut instances = JoinSet::new();
        let first_instance = instances.spawn(serve(hosts.to_owned(), "web-1"));
        instances.spawn(serve(hosts.to_owned(), "web-2"));
        instances.spawn(serve(hosts.to_owned(), "web-3"));
        call_service(&web, &["web-1", "web-2", "web-3"]).await?;

        println!("web-1 crashes");
        first_instance.abort();
        // Wait for the aborted task. The other instances never finish.
        drop(instances.join_next().await);
        call_service(&web, &["web-2", "web-3"]).await?;

        println!("web-4 starts");
        instances.spawn(serve(hosts.to_owned(), "web-4"));
        call_service(&web, &["web-2", "web-3", "web-4"]).await?;
        println!("every call was answered by a live instance");
        instances.shutdown().await;
        // The instances unregister in the background. If the process exited first, the next run would discover them.
        while !web.instances().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        client.close().await?;
        Ok(())
    })
    .await
}

/// Runs an instance that stays registered for as long as it runs, and answers each call with its name.
async fn serve(hosts: String, name: &str) -> ExampleResult {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let client = Client::connect(hosts).await?;
    let here = ServiceInstance::new("web").id(name).address("127.0.0.1").port(listener.local_addr()?.port());
    let _registration = ServiceRegistry::<()>::at("/services").on(&client).register(here).await?;
    loop {
        let (mut caller, _) = listener.accept().await?;
        // A caller that resets its connection must not stop the instance.
        if let Err(error) = caller.write_all(name.as_bytes()).await {
            println!("  {name} could not answer a call: {error}");
        }
    }
}

/// Waits until all of `names` are discovered, makes `CALLS` calls, and checks that exactly these instances answered.
async fn call_service(web: &ServiceResolver<()>, names: &[&str]) -> ExampleResult {
    while !names.iter().all(|name| web.instances().iter().any(|instance| instance.id == *name)) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let mut answers = BTreeMap::new();
    while answers.values().sum::<usize>() < CALLS {
        let instance = web.pick().ok_or("no instance is available")?;
        match call_instance(&instance).await {
            Ok(name) => *answers.entry(name).or_default() += 1,
            Err(error) => {
                println!("  call to {} failed; trying another instance: {error}", instance.id);
                // After two errors, the resolver skips this instance for a while, even if it is still registered.
                instance.report_error();
            }
        }
    }
    println!("  {CALLS} calls were answered by {answers:?}");
    if answers.keys().eq(names) { Ok(()) } else { Err(format!("{names:?} should have answered").into()) }
}

async fn call_instance(instance: &ServiceInstance<()>) -> ExampleResult<String> {
    let address = instance.address.as_deref().ok_or("the instance has no address")?;
    let mut answer = String::new();
    TcpStream::connect((address, instance.port.unwrap_or(80))).await?.read_to_string(&mut answer).await?;
    Ok(answer)
}
