//! A three-node Galera cluster. Every node accepts writes, and conflicts surface at COMMIT.

use crate::common::{
    Database, Kind, POINTS_APPLIER, PrivateServer, Process, block_on, client, config_text,
    emulator, eventually, free_port, hapax, points, send_all, until_settled,
};
use hapax::internals::store::migrate;

/// Installed by Debian's galera-4, a dependency of mariadb-server.
const PROVIDER: &str = "/usr/lib/galera/libgalera_smm.so";
const NODES: usize = 3;
const EVENTS: i64 = 2_000;

/// The first node bootstraps the cluster and the others join it.
fn cluster() -> Vec<PrivateServer> {
    let ports: Vec<u16> = (0..NODES).map(|_| free_port()).collect();
    let addresses: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let mut nodes = Vec::new();
    for (number, address) in addresses.iter().enumerate() {
        let known = if number == 0 { String::new() } else { addresses.join(",") };
        let node = PrivateServer::start_with(Kind::Mysql, |_| {
            vec![
                "--wsrep-on=ON".into(),
                format!("--wsrep-provider={PROVIDER}"),
                format!("--wsrep-cluster-address=gcomm://{known}"),
                format!("--wsrep-node-address={address}"),
                format!(
                    "--wsrep-provider-options=gmcast.listen_addr=tcp://{address};ist.recv_addr=127.0.0.1:{}",
                    free_port()
                ),
                "--wsrep-sst-method=rsync".into(),
                format!("--wsrep-sst-receive-address=127.0.0.1:{}", free_port()),
                "--binlog-format=ROW".into(),
                "--innodb-autoinc-lock-mode=2".into(),
            ]
        });
        nodes.push(node);
    }
    nodes
}

#[test]
#[ignore = "takes a minute: tests/matrix galera"]
fn two_services_on_two_nodes_apply_each_event_once() {
    let nodes = cluster();
    let databases: Vec<Database> = nodes.iter().map(Database::on).collect();
    databases[0].batch("CREATE DATABASE app");
    let at = |node: usize| databases[node].url.replace("/mysql", "/app");
    let databases: Vec<Database> =
        (0..NODES).map(|node| Database::at(Kind::Mysql, at(node))).collect();
    block_on(async {
        let emulator = emulator(&["orders"]);
        let first = Database::at(Kind::Mysql, at(0)).with_accounts(20);
        // Migrate first, because the migration lock is local to each node.
        first.store().run_alone(migrate).unwrap().unwrap();
        let mut processes: Vec<Process> = databases[..2]
            .iter()
            .map(|database| {
                let file = database.folder.path().join("hapax.toml");
                let text = config_text(database, &emulator.endpoint(), POINTS_APPLIER);
                std::fs::write(&file, text).unwrap();
                let mut command = hapax();
                command.args(["run", "--config"]).arg(&file);
                Process::start(command)
            })
            .collect();
        for process in &processes {
            process.until_says("started").await;
        }
        // Send each event twice, so that both nodes get copies.
        let bodies: Vec<String> =
            (0..2 * EVENTS).map(|n| points(&format!("evt-{}", n / 2), 1 + n / 2 % 20, 1)).collect();
        send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
        until_settled(&emulator, "orders", &first).await;
        for process in &mut processes {
            process.signal("-TERM");
            assert_eq!(process.ended().await, Some(0), "{}", process.output());
        }
        for database in &databases {
            let found = || {
                let total = database.number("SELECT sum(balance) FROM account");
                (total, database.processed(), database.held())
            };
            eventually("the node has every event", || found() == (EVENTS, EVENTS, Vec::new()))
                .await;
        }
    });
}
