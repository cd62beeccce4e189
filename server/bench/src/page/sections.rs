//! Renders the section of each part: how it was measured, and its table.

use super::cells::{
    SERVERS, any, both, client_runs, each, highest, or_absent, other_pauses_ms, pair, pauses_ms,
    rates, slope, summaries, table, time,
};
use super::throughput::{tables, with_range};
use super::units::{ABSENT, bytes, count, duration, thousands, times};
use crate::compare::plan::TAIL_ROWS;
use crate::cpu::CpuShares;
use crate::parts::failover::Fault;
use crate::parts::java_client::{ClientRun, WARM_UP_ROUNDS};
use crate::parts::real_clients::{self, Library};
use crate::parts::reconnect::{self, Reconnect};
use crate::parts::{fan_out, find, join, large_tree, memory, proxy};
use crate::process::SHORT_TIMERS;
use crate::results::Results;
use crate::statistics::{median, range};

/// A process is the limit if it uses this share of its CPU. The rest goes to interrupts and steal.
const SATURATED: f64 = 0.85;

pub(super) fn limit(results: &Results) -> String {
    let Some(limit) = &results.limit else { return String::new() };
    let rows = limit.rows.iter().map(|(name, stub)| {
        let share = limit.zab_rates.get(name).map(|zab| {
            let shares = Vec::from_iter(zab.iter().zip(stub).map(|(zab, stub)| zab / stub));
            format!("{:.0} %", median(&shares) * 100.0)
        });
        format!("{name} | {} | {}", rates(stub), or_absent(share))
    });
    format!(
        "\n## Hardware limit\n\n\
         The stub is a server on one CPU that does the least work. It answers a read with a fixed \
         response. It puts a write into a hash map, and appends and syncs each batch before it \
         responds. As in ZooKeeper, a read waits for the earlier writes of its session. The stub \
         polls instead of sleeping, and has no TLS and no replicas.\n\n\
         Each round runs the stub and then zab-server. A share compares the runs of one round, \
         which are not those under [One server](#one-server). Rates vary by about a quarter \
         between such runs.\n{}",
        table("Load | Stub ops/s | zab's share of that", rows),
    )
}

pub(super) fn failover(results: &Results, plot: &str) -> String {
    if results.failover.is_empty() {
        return String::new();
    }
    let mut rows = Vec::new();
    for (fault, by_server) in &results.failover {
        for server in SERVERS {
            let Some(trials) = by_server.get(server) else { continue };
            let [java, kazoo] = Library::ALL.map(|library| time(&pauses_ms(trials, library)));
            rows.push(format!(
                "{} | {server} | {java} | {kazoo} | {} | {} | {}",
                fault.name(),
                trials.iter().map(|it| it.elections).max().unwrap_or(0),
                highest(trials, Library::Java, |it| it.disconnects),
                highest(trials, Library::Java, |it| it.failures),
            ));
            let others_ms = Library::ALL.map(|library| other_pauses_ms(trials, library));
            if others_ms.iter().all(|pauses| !pauses.is_empty()) {
                let pauses = others_ms.map(|pauses| time(&pauses)).join(" | ");
                let name = fault.name();
                rows.push(format!(
                    "{name}, other servers' clients | {server} | {pauses} | – | – | –"
                ));
            }
        }
    }
    let trials = results.failover.values().flat_map(|by_server| by_server.values());
    let most_trials = trials.map(|trials| trials.len()).max().unwrap_or(0);
    let describe = |fault: &Fault| format!("- **{}:** {}.\n", fault.name(), fault.description());
    let faults = String::from_iter(results.failover.keys().map(describe));
    format!(
        "\n## Failover\n\n\
         Apache ZooKeeper's Java client and kazoo each run {} sessions with default settings, a \
         timeout of 30 s and all three servers in the connect string. A session writes every {} \
         ms and repeats a failed write. The pause is the longest write of any session.\n\n\
         A fault has {most_trials} trials, each with a new ensemble. The counts are the highest of \
         any trial. Disconnects and failed writes are the Java client's. If the leader does not \
         return, only the clients of the other servers count. The row of a frozen leader counts its \
         own clients too, which no server can answer meanwhile.\n{plot}{}\n{faults}\
         - **Tuned:** where timers matter, Apache ZooKeeper also runs with {}. It then detects a \
         silent server in 500 ms, as zab-server does by default. A client that tries a hung \
         server still waits a third of its session timeout.\n",
        real_clients::SESSIONS,
        real_clients::INTERVAL.as_millis(),
        table(
            "Fault | Server | Java client's pause | kazoo's pause | Elections | Disconnects | Failed writes",
            rows
        ),
        SHORT_TIMERS.map(|(key, value)| format!("`{key}={value}`")).join(", "),
    )
}

pub(super) fn reconnect(results: &Results) -> String {
    let mut rows = Vec::new();
    for (server, trials) in ["zab", "Java"].into_iter().zip(pair(&results.reconnect)) {
        for trials in trials.into_iter().flat_map(|all| Reconnect::by_row(all)) {
            let middle = |figure: fn(&Reconnect) -> f64| median(&each(trials, figure));
            let row = format!(
                "{} | {} | {server} | {} | {} | {} | {}",
                count(trials[0].clients),
                trials[0].curve(),
                time(&each(trials, |it| it.duration_ms)),
                count(middle(|it| it.left_out.into()) as u64),
                count(middle(|it| it.closed.into()) as u64),
                duration(middle(|it| it.cpu_us)),
            );
            rows.push(((trials[0].has_p384, trials[0].clients), row));
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    rows.sort_by_key(|(order, _)| *order);
    format!(
        "\n## Reconnecting with TLS\n\n\
         Thousands of clients resume their sessions on a standalone server, as they do when \
         another server has failed. Their first attempts are spread over one second. The server \
         has one CPU, and all clients share another, which can limit them.\n{}\n\
         - **Handshake:** TLS 1.3 with X25519, and certificates on both sides. The operator issues \
         P-256 keys. A client waits {} ms before it answers the server's part. Apache ZooKeeper is \
         tuned and uses BoringSSL, and zab-server uses ring.\n\
         - **Closed connections:** a client whose connection is closed waits up to a second, and \
         tries again. It never gives up an open connection. zab-server closes the oldest \
         connection when [too many](reference/limits.md#connections-and-sessions) have no \
         session yet. These rows have the largest limit, which needs 2 GiB of memory. If the limit \
         is below the number of handshakes that start while a client answers, few clients get \
         through.\n\
         - **Left out:** the clients that have no session after {} s, when a trial ends.\n",
        table(
            "Clients | Keys | Server | Time until the last has its session | Left out | Closed connections | CPU time per client",
            rows.into_iter().map(|(_, row)| row)
        ),
        reconnect::CLIENT_TIME.as_millis(),
        reconnect::TIME_LIMIT.as_secs(),
    )
}

pub(super) fn memory(results: &Results, plot: &str) -> String {
    if results.memory.is_empty() {
        return String::new();
    }
    let rows = results.memory.iter().map(|(item, growth)| {
        let last = any(growth).and_then(|it| it.samples.last());
        format!(
            "{} | {} | {} | {}",
            item.name(),
            or_absent(last.map(|sample| count(sample.count))),
            slope(growth.get("zab").and_then(|it| it.steady_resident_bytes_each())),
            slope(growth.get("Java").and_then(|it| it.live_heap_bytes_each)),
        )
    });
    format!(
        "\n## Memory\n\n\
         A new standalone server grows to the count in {} equal steps. Each figure is the \
         least-squares slope of its memory, so fixed costs do not count.\n{plot}{}\n\
         - **Resident:** excludes the kernel's memory for sockets. zab-server first idles for \
         some seconds, and returns free memory. A dash means that its memory did not rise in every \
         step, because the items take too little.\n\
         - **Live heap:** what survives a full garbage collection. It is the least that a JVM \
         needs. A JVM's resident memory follows the size of its heap, not the count.\n\
         - **Watches:** {} sessions set data watches on existing znodes.\n\
         - **Count:** Apache ZooKeeper gets 1/{} of the sessions and watches.\n",
        memory::STEPS,
        table("Measure | Count | zab resident | Java live heap", rows),
        memory::WATCHING_SESSIONS,
        memory::JAVA_DIVISOR,
    )
}

pub(super) fn restart(results: &Results) -> String {
    let Some(first) = any(&results.restart) else { return String::new() };
    let rows = [
        format!("A snapshot | {}", both(&results.restart, |it| time(&it.from_snapshot_ms))),
        format!("The log alone | {}", both(&results.restart, |it| time(&it.from_log_ms))),
    ];
    format!(
        "\n## Restart\n\n\
         The time from starting a standalone server on all CPUs until a new session has read the \
         last of {} znodes. Both servers use copies of a killed zab-server's files, which are in \
         the page cache. The previous process has just exited. The log has one transaction per \
         znode.\n{}",
        count(first.znodes),
        table("Restart from | zab | Java", rows),
    )
}

pub(super) fn join(results: &Results) -> String {
    let join = &results.join;
    let Some(first) = any(join).and_then(|trials| trials.first()) else { return String::new() };
    let rows = [
        ("Time until it serves", both(join, |all| time(&each(all, |it| it.join_ms)))),
        ("Write p99 before", both(join, |all| time(&each(all, |it| it.before.p99_us / 1e3)))),
        ("Write p99 during", both(join, |all| time(&each(all, |it| it.during.p99_us / 1e3)))),
        ("Longest write during", both(join, |all| time(&each(all, |it| it.during.max_us / 1e3)))),
    ];
    format!(
        "\n## Joining follower\n\n\
         Two servers hold {} znodes and get {} random writes per second. A third starts empty, \
         and has joined when a new session has read the last znode from it. All processes share \
         the CPUs and the disk. `initLimit` is 180 s, and periodic snapshots are off.\n{}",
        count(first.znodes),
        count(join::RATE),
        table("Measure | zab | Java", rows.map(|(name, cells)| format!("{name} | {cells}"))),
    )
}

pub(super) fn large_tree(results: &Results) -> String {
    let Some(trees) = any(&results.large_tree) else { return String::new() };
    let mut rows = Vec::new();
    for znodes in trees.iter().map(|it| it.znodes) {
        for server in SERVERS {
            let mut runs = results.large_tree.get(server).into_iter().flatten();
            let Some(run) = runs.find(|it| it.znodes == znodes) else { continue };
            rows.push(format!(
                "{} | {server} | {} | {} | {} | {} | {}",
                count(znodes),
                thousands(run.rate),
                duration(run.p99_us),
                bytes(run.disk_bytes_each),
                run.log_bytes_each.map_or(ABSENT.to_owned(), bytes),
                format_args!("{:.2} million", f64::from(run.writes_per_snapshot) / 1e6),
            ));
        }
    }
    let for_each_tree = |setting: fn(u32) -> String| {
        Vec::from_iter(trees.iter().map(|it| setting(it.znodes))).join(" and ")
    };
    format!(
        "\n## Large tree\n\n\
         A standalone server starts from a snapshot of zab-server, and shares all CPUs with the \
         load generator. 64 sessions each keep 16 writes to random znodes in flight. A row is one \
         run, which ends when the server has finished a snapshot on its own schedule.\n{}\n\
         - **Settings:** zab-server has its defaults. For the two trees, Apache ZooKeeper has a \
         `snapCount` of {}, and a heap of {} GiB. It takes a snapshot at a random count between \
         half of `snapCount` and all of it.\n\
         - **Bytes:** what Linux counts as written by the process. A write has its part of the \
         log, and an equal share of one snapshot. zab-server fills each log file with zeros \
         before it uses the file, which [shortens its syncs](internals/storage.md#writing-and-loading) \
         and writes each byte of the log twice.\n\
         - **Snapshots:** the two servers do not take them equally often, so only the bytes of \
         the log compare equal work. Apache ZooKeeper's default `snapCount` is 100,000, with which \
         its snapshots would take many more bytes.\n",
        table(
            "Znodes | Server | Writes/s | p99 | Bytes to the disk per write | Of those, for the log | Writes per snapshot",
            rows
        ),
        for_each_tree(|znodes| count(large_tree::snap_count(znodes))),
        for_each_tree(|znodes| format!("{:.1}", f64::from(large_tree::heap_mib(znodes)) / 1024.0)),
    )
}

pub(super) fn throughput(results: &Results, plots: &str) -> String {
    let results = &results.throughput;
    if results.rows().next().is_none() {
        return String::new();
    }
    let tail_runs = summaries(&results.one, TAIL_ROWS[0])[0].map_or(0, |zab| zab.runs);
    let more_runs = if tail_runs > results.rounds {
        format!(
            " The rows {} have {tail_runs}, because their p99.9 varies most.",
            TAIL_ROWS.join(" and ")
        )
    } else {
        String::new()
    };
    format!(
        "\n## Throughput and latency\n\n\
         - **Load:** 64×16 means 64 sessions with 16 requests in flight on each, for 10,000 \
         znodes. 50/50 is the ratio of reads to writes. At an offered rate, latency counts from \
         the scheduled send time. The row with readers shows the latency of the reads.\n\
         - **Runs:** a row has {} runs of {} s, which alternate between the servers.{} A JVM \
         is first warmed up for {} s, while its compiler may use the load generator's CPU.\n\
         - **Configuration:** a row for one server tries Apache ZooKeeper's default and tuned \
         settings in the first round. The one with the higher throughput continues, or at an \
         offered rate the one with the lower p99. Three servers and the requests of applications run only tuned.\n\
         - **TLS:** version 1.3 with client certificates. \
         Apache ZooKeeper uses Netty, with the JDK's TLS by default and with BoringSSL when tuned.\n\
         - **CPU/op:** the servers' user and system time per operation. Noise affects it \
         least.\n{plots}{}",
        results.rounds,
        results.seconds,
        more_runs,
        results.java_warm_up_seconds,
        tables(results),
    )
}

pub(super) fn fan_out(results: &Results) -> String {
    let Some(first) = any(&results.fan_out) else { return String::new() };
    let cells = both(&results.fan_out, |it| time(&it.last_event_ms));
    format!(
        "\n## Watch events\n\n\
         The time from sending one write until its event is in the socket of every watching \
         session. The server and the clients each have their own CPU. {} changes are measured \
         after {} for warming up.\n{}",
        first.last_event_ms.len(),
        fan_out::WARM_UP_CHANGES,
        table("Watchers | zab | Java", [format!("{} | {cells}", count(first.watchers))]),
    )
}

pub(super) fn proxy(results: &Results) -> String {
    let rounds = &results.proxy;
    let Some(last) = rounds.last() else { return String::new() };
    let latencies = [0, 1].map(|route| duration(median(&each(rounds, |it| it.p50_us[route]))));
    let reads = [0, 1].map(|route| rates(&each(rounds, |it| it.rates[route])));
    let cpu_us = median(&each(rounds, |it| it.cpu_us));
    let rows = [
        format!("p50 of read 1×1 | {}", latencies.join(" | ")),
        format!("Ops/s of read {}×16 | {}", proxy::SESSIONS, reads.join(" | ")),
        format!("The proxy's CPU time for each of those | – | {cpu_us:.2} µs"),
        format!("The proxy's peak resident memory | – | {}", bytes(last.peak_bytes as f64)),
    ];
    format!(
        "\n## Proxy\n\n\
         [`zab proxy`](proxy.md) has one CPU, and the build profile of the packages. A standalone \
         zab-server and the load generator share another CPU. The two routes alternate, without \
         TLS.\n{}",
        table("Measure | Direct | Through the proxy", rows),
    )
}

pub(super) fn find(results: &Results) -> String {
    let Some(first) = results.find.first() else { return String::new() };
    let rows = results.find.iter().map(|search| {
        let duration = time(&each(&search.rounds, |it| it.duration_ms));
        let peak = search.rounds.iter().map(|it| it.peak_bytes).max().unwrap_or(0);
        let p99 = [0, 1].map(|index| time(&each(&search.rounds, |it| it.p99_ms[index])));
        format!("`{}` | {duration} | {} | {}", search.option, bytes(peak as f64), p99.join(" | "))
    });
    format!(
        "\n## Find\n\n\
         [`zab find`](cli.md#find) searches {} znodes of a standalone zab-server, with the build \
         profile of the packages. Meanwhile, other clients read {} times per second. The three \
         processes share all CPUs.\n{}",
        count(first.znodes),
        count(find::READ_RATE),
        table("Search | Time | Peak memory | p99 of the reads before | p99 meanwhile", rows),
    )
}

pub(super) fn etcd(results: &Results) -> String {
    let Some(etcd) = &results.etcd else { return String::new() };
    let loads = [
        ("Durable write", etcd.put, summaries(&results.throughput.one, "set 64×16")),
        ("Local read", etcd.serializable_read, summaries(&results.throughput.one, "read 64×16")),
        ("Linearizable read", etcd.linearizable_read, [None; 2]),
    ];
    let rows = loads.map(|(name, etcd, others)| {
        let ratio = or_absent(others[0].map(|zab| times(etcd.cpu_us / zab.cpu_us)));
        format!("{name} | {} | {:.2} µs | {ratio}", thousands(etcd.rate), etcd.cpu_us)
    });
    format!(
        "\n## etcd\n\n\
         One etcd {} server with default settings runs on one CPU. On another, etcd's `benchmark` \
         tool sends {} requests per row, with 1,024 in flight on 64 connections, as in the 64×16 \
         rows. The tool may limit the throughput, so compare CPU/op.\n{}\n\
         - **Reads:** all of ZooKeeper's reads are local and not linearizable, which etcd calls \
         *serializable*. etcd's default is the linearizable read. Its tool reads a single key.\n\
         - **Writes:** etcd does more, because it also keeps every revision in a B+tree on \
         disk.\n",
        etcd.version,
        count(etcd.requests),
        table("Operation | etcd ops/s | etcd CPU/op | Multiple of zab's CPU/op", rows),
    )
}

pub(super) fn java_client(results: &Results) -> String {
    let rows = client_runs(&results.java_client).into_iter().map(|(name, runs)| {
        let cells = |show: &dyn Fn(&[&ClientRun]) -> String| {
            runs.each_ref().map(|runs| or_absent(runs.as_deref().map(show))).join(" | ")
        };
        let middle = |runs: &[&ClientRun], of: fn(&&ClientRun) -> f64| median(&each(runs, of));
        let rates = cells(&|runs| rates(&each(runs, |it| it.rate)));
        let latencies = cells(&|runs| {
            let p99s_us = each(runs, |it| it.p99_us);
            let p99 = with_range(median(&p99s_us), range(&p99s_us));
            format!("{}, {p99}", duration(middle(runs, |it| it.p50_us)))
        });
        let limits = cells(&|runs| {
            let client = middle(runs, |it| it.cpu.client);
            limited_by(CpuShares { client, server: middle(runs, |it| it.cpu.server) }).to_owned()
        });
        format!("{name} | {rates} | {latencies} | {limits}")
    });
    let workloads = client_runs(&results.java_client);
    let lock_runs = workloads.last().and_then(|(_, [zab, _])| zab.as_ref()).map_or(0, Vec::len);
    let table = table(
        "Workload | zab ops/s | Java ops/s | zab p50, p99 | Java p50, p99 | Limit with zab | Limit with Java",
        rows,
    );
    if table.is_empty() {
        return table;
    }
    format!(
        "\n## Java client\n\n\
         One JVM with a CPU of its own runs Apache ZooKeeper's client. It alternates between two \
         standalone servers, and is measured after {WARM_UP_ROUNDS} rounds of warming up.\n{table}\n\
         - **Synchronous:** each thread has its own session, and reads and writes in turn.\n\
         - **Asynchronous:** one session keeps 256 requests in flight.\n\
         - **Lock:** an operation waits for a shared `InterProcessMutex`, acquires it and \
         releases it. The row has {lock_runs} runs.\n\
         - **Limit:** the process that uses at least {:.0} % of its CPU, including a JVM's \
         compiler. If neither does, they wait for each other and for the disk.\n",
        SATURATED * 100.0,
    )
}

fn limited_by(cpu: CpuShares) -> &'static str {
    match (cpu.client >= SATURATED, cpu.server >= SATURATED) {
        (true, true) => "both",
        (true, false) => "client",
        (false, true) => "server",
        (false, false) => "neither",
    }
}
