"""Measures hapax end to end, and what its users would otherwise write, in one run. Called by benches/run.

Every figure is the median of some runs; what is compared is measured in turns, so that a machine that gets
slower or faster does so for all.
"""

import argparse
import json
import os
import platform
import statistics
import subprocess
import threading
import time
import urllib.request
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path

import report
import routing
from parts import (ACCOUNTS, HAPAX, QUEUE, ROOT, TARGET, TOOL, Database, at_distance, configuration, drain, emulator, metric, middle, receiver, running,
                   send, sending, service, settled, tool, until)

PGBENCH = str(Path(os.environ["TEST_POSTGRES_BIN"]) / "pgbench")
HERE = Path(__file__).resolve().parent
CLIENTS = (1, 4, 16, 32)
PGBENCH_SCRIPT = r"""
\set account random(1, {accounts})
BEGIN;
INSERT INTO claim VALUES ('evt-' || nextval('claims'), '\x{digest}');
UPDATE account SET balance = balance + 1 WHERE id = :account;
COMMIT;
"""
# With so many, each claim of a random id touches a page of its own.
CLAIMS = {"postgres": 10_000_000, "mysql": 5_000_000, "sqlite": 10_000_000}
PARTS = ("throughput", "duplicates", "latency", "growth", "routing", "backlog", "outbox", "watched", "micro")


def log(*words):
    print(time.strftime("%H:%M:%S"), *words, flush=True)


@contextmanager
def database(backend, **options):
    made = Database(backend, **options)
    try:
        yield made
    finally:
        made.drop()


def peak(backend, kind, messages, prepared=None, processes=1, distance=0, send_options=None, **options):
    """A backlog is worked off: the rate in its middle, and what it costs."""
    with ExitStack() as stack:
        target = prepared or stack.enter_context(database(backend))
        queue = stack.enter_context(emulator())
        send(queue.endpoint, messages, **(send_options or {}))
        target = stack.enter_context(at_distance(target, distance))
        before = queue.cpu_seconds()
        services = [stack.enter_context(service(target, queue.endpoint, kind, **options)) for _ in range(processes)]
        found = drain(services, messages)
        found["emulator_cpu_micros"] = (queue.cpu_seconds() - before) / messages * 1e6
        found["memory_mib"] = max(process.memory_mib() for process in services)
        found["batch_events"] = (sum(metric(p, "hapax_batch_events_sum") for p in services)
                                 / sum(metric(p, "hapax_batch_events_count") for p in services))
        failed = sum(metric(p, "hapax_events_total", outcome="failed") for p in services)
        held = sum(metric(p, "hapax_held_messages_total") for p in services)
        if failed and backend == "sqlite" or held:
            log(f"{backend} {kind}: {failed:.0f} tries failed, {held:.0f} messages were held on the way")
    return found


def best(runs):
    return max(runs, key=lambda run: run["per_second"])


def pgbench(seconds, distance=0):
    with database("postgres") as target, at_distance(target, distance) as far:
        target.execute("CREATE TABLE claim (event_id text PRIMARY KEY, payload_digest bytea NOT NULL);"
                       "CREATE SEQUENCE claims")
        script = Path(os.environ["BENCH_WORK"]) / "pgbench.sql"
        script.write_text(PGBENCH_SCRIPT.format(accounts=ACCOUNTS, digest="07" * 32))

        def run(clients):
            command = [PGBENCH, "-n", "-M", "prepared", "-c", clients, "-j", 2, "-T", seconds, "-f", script, far.url]
            output = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=True).stdout
            line = next(line for line in output.splitlines() if line.startswith("tps"))
            return {"clients": clients, "per_second": float(line.split()[2])}

        return best([run(clients) for clients in CLIENTS])


def one_by_one(backend, seconds):
    with database(backend) as target:
        clients = (1, 4) if backend == "sqlite" else CLIENTS
        return best([tool("one-by-one", f"--url={target.url}", f"--accounts={ACCOUNTS}", f"--clients={count}", f"--seconds={seconds}")
                     for count in clients])


def consumer(command, messages, clients):
    """Somebody's consumer, until it has done all messages."""
    with database("postgres") as target, emulator() as queue:
        target.execute("CREATE TABLE consumed (event_id text PRIMARY KEY)")
        send(queue.endpoint, messages)
        samples = []
        with running("consumer", [*command, queue.endpoint, QUEUE, target.url, str(clients)]) as process:
            def sample():
                samples.append((time.monotonic(), int(target.execute("SELECT count(*) FROM consumed"))))
                return samples[-1][1] >= messages
            until(sample, process, pause=0.25)
            process.child.wait(60)
        first, last = middle(samples, messages)
        return {"clients": clients, "per_second": (last[1] - first[1]) / (last[0] - first[0])}


def consumers(size):
    python = [os.environ["BENCH_PYTHON"], str(HERE / "consumers" / "consumer.py")]
    node = ["node", os.environ["BENCH_NODE"] + "/consumer.mjs"]
    return {"python": lambda: best([consumer(python, size // 10, clients) for clients in (1, 4, 16)]),
            "node": lambda: best([consumer(node, size // 5, clients) for clients in (1, 4, 16)])}


def throughput(size, seconds):
    """What is compared with each other, by name: a function that measures it once."""
    runs = {"pgbench": lambda: pgbench(seconds), **consumers(size)}
    runs["mysql one by one"] = lambda: one_by_one("mysql", seconds)
    runs["sqlite one by one"] = lambda: one_by_one("sqlite", seconds)
    for backend in ("postgres", "mysql", "sqlite"):
        for kind, part in (("sql", 1), (":batch", 1), ("rust", 2)):
            def run(backend=backend, kind=kind, count=size // part, **send_options):
                return peak(backend, kind, count, send_options=send_options)
            runs[f"{backend} {kind}"] = run
        runs[f"{backend} sql, hot account"] = lambda backend=backend: peak(backend, "sql", size, send_options={"accounts": 1})
        runs[f"{backend} sql, 10 KB bodies"] = (
            lambda backend=backend: peak(backend, "sql", size // 5, send_options={"body_bytes": 10_000}))
        for kind in ("insert", "upsert"):
            runs[f"{backend} sql, {kind}s"] = lambda backend=backend, kind=kind: peak(backend, kind, size)
    for millis in (1, 5):
        name = f"{millis} ms away"
        runs[f"pgbench, {name}"] = lambda millis=millis: pgbench(seconds, millis * 1000)
        for backend in ("postgres", "mysql"):
            runs[f"{backend} sql, {name}"] = (
                lambda backend=backend, millis=millis: peak(backend, "sql", size, distance=millis * 1000))
    return runs


def duplicates(size):
    """Deliveries of which some are copies, beside the same without."""
    runs = {}
    for backend in ("postgres", "mysql", "sqlite"):
        for kind, part in (("sql", 1), (":batch", 1)):
            for name, percent in ((f"{backend} {kind}", 0), (f"{backend} {kind}, 30 % duplicates", 30)):
                runs[name] = lambda backend=backend, kind=kind, count=size // part, percent=percent: peak(
                    backend, kind, count, send_options={"duplicates_percent": percent})
    return runs


def median(results):
    """Of each figure, also of those within others."""
    def of(values):
        return median(values) if isinstance(values[0], dict) else statistics.median(values)
    return {key: of([result[key] for result in results]) for key in results[0]}


def in_turns(runs, rounds):
    found = {name: [] for name in runs}
    for turn in range(rounds):
        for name, run in runs.items():
            found[name].append(run())
            log(f"round {turn + 1}", name, {key: round(value, 1) for key, value in found[name][-1].items()})
    return {name: {**median(results), "runs": [round(result["per_second"]) for result in results]}
            for name, results in found.items()}


def sustained(size):
    """What goes through while a producer on the same machine sends as fast as it can."""
    with database("postgres") as target, emulator() as queue, service(
            target, queue.endpoint, latencies=True) as process:
        with running("sender", [TOOL, "send", f"--endpoint={queue.endpoint}", f"--messages={size}", f"--accounts={ACCOUNTS}"]):
            # The half of them, so that the producer still sends when they are done.
            return drain([process], size // 2)


def latencies(rate, seconds):
    messages = int(rate * seconds)
    with database("postgres") as target, emulator() as queue:
        with service(target, queue.endpoint, latencies=True) as process:
            send(queue.endpoint, messages, rate=rate)
            until(lambda: settled(process) >= messages
                  and metric(process, "hapax_deleted_messages_total") >= messages, process)
            output = process.stop()
    return json.loads(output.strip().splitlines()[-1])


def lone(count):
    """Events that come one by one to an idle service, and the round trips that they need at least."""
    with database("postgres") as target, emulator(QUEUE, "bare") as queue:
        bare = tool("round-trips", f"--url={target.url}", f"--endpoint={queue.endpoint}", f"--count={count}")
        with service(target, queue.endpoint, latencies=True) as process:
            send(queue.endpoint, count, rate=20, batch=1)
            until(lambda: metric(process, "hapax_deleted_messages_total") >= count, process)
            output = process.stop()
    return {"bare_micros": bare, **json.loads(output.strip().splitlines()[-1])}


def idle(seconds):
    with database("postgres") as target, emulator() as queue, service(target, queue.endpoint) as process:
        time.sleep(2)
        before = process.cpu_seconds()
        time.sleep(seconds)
        return {"percent_of_a_core": (process.cpu_seconds() - before) / seconds * 100,
                "memory_mib": process.memory_mib("VmRSS")}


def backlog(messages):
    """Memory along the way through a long backlog."""
    with database("postgres") as target, emulator() as queue:
        send(queue.endpoint, messages)
        with service(target, queue.endpoint) as process:
            samples, start = [], time.monotonic()
            def sample():
                samples.append((settled(process), round(process.memory_mib("VmRSS"), 1)))
                return samples[-1][0] >= messages
            until(sample, process, pause=0.5)
            rate = messages / (time.monotonic() - start)
        claims, total = target.total()
        assert claims == messages, (claims, messages)
    at = lambda part: next(memory for done, memory in samples if done >= messages * part)
    return {"messages": messages, "per_second": rate,
            "memory_mib": {f"{part:.0%}": at(part) for part in (0.1, 0.25, 0.5, 0.75, 1.0)}}


def claims(backend, before, size, rounds):
    """Rounds on a table that has so many claims before. A round counts from its begin: what is dear is a page that
    is touched for the first time, and there are most of them then."""
    with database(backend) as target:
        # These claims are as the service makes them, so their copies are, too.
        peak(backend, "sql", 1_000, prepared=target)
        target.copy_claims(before)
        rates = []
        for number in range(1, rounds + 2):
            options = {"random_ids": True, "first": number * 10_000_000}
            rates.append(peak(backend, "sql", size, prepared=target, send_options=options)["whole_per_second"])
        log("claims", backend, before, [round(rate) for rate in rates])
        return {"before": before, "first": rates[0], "later": statistics.median(rates[1:]),
                "bytes": target.claim_bytes()}


def growth(size, most_claims, rounds):
    """How the rate changes with processes, event types and claims."""
    def of(name, values, run):
        found = {}
        for _ in range(rounds):
            for value in values:
                found.setdefault(value, []).append(run(value)["per_second"])
                log(name, value, round(found[value][-1]))
        return {value: statistics.median(runs) for value, runs in found.items()}
    return {
        "processes": of("processes", (1, 2, 4), lambda n: peak("postgres", "sql", size, processes=n)),
        "event types": of("types", (1, 5, 20, 50), lambda n: peak(
            "postgres", "sql", size, types=n, send_options={"types": n})),
        "claims": {backend: [claims(backend, before, size, rounds) for before in (1_000, min(most, most_claims))]
                   for backend, most in CLAIMS.items()},
    }


def sent(process):
    return metric(process, "hapax_write_to_send_seconds_count")


PENDING_ROWS = """
INSERT INTO outbox_message (consumer, message_key, target, event_id, event_type, payload, created_at, next_try)
SELECT 'bench', decode(md5(n::text), 'hex'), 'next', 'old-' || n, 'points.awarded', '{{"account_id":1,"points":1}}', now(), now()
FROM generate_series(1, {rows}) AS n; VACUUM ANALYZE outbox_message"""


def emitting(messages, to_queue=False, to_http=False, snapshot=False, pending=0):
    """A backlog of events of which each sends a message: events applied, and messages sent, a second. `pending` are
    messages that waited before."""
    with ExitStack() as stack:
        target, queue = stack.enter_context(database("postgres")), stack.enter_context(emulator(QUEUE, "next"))
        sink = stack.enter_context(receiver()) if to_http else None
        send(queue.endpoint, messages)
        if snapshot:
            # Rows that are deleted meanwhile stay in the table, and in its indexes.
            holder = subprocess.Popen(["psql", "-q", target.url], stdin=subprocess.PIPE, text=True)
            stack.callback(holder.wait)
            stack.callback(holder.stdin.close)
            holder.stdin.write("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1;\n")
            holder.stdin.flush()
        more = sending(queue.endpoint, sink) if to_queue or to_http else ""
        if pending:
            file, _ = configuration(target, queue.endpoint, "")
            subprocess.run([HAPAX, "migrate", f"--config={file}"], check=True, stdout=subprocess.DEVNULL)
            target.execute(PENDING_ROWS.format(rows=pending))
        process = stack.enter_context(service(target, queue.endpoint, more=more))
        found = drain([process], messages)
        if more:
            start, before = time.monotonic(), sent(process)
            until(lambda: sent(process) >= messages, process)
            found["sent_per_second"] = messages / (messages / found["whole_per_second"] + time.monotonic() - start)
            found["left_when_applied"] = messages - before
            waiting = int(target.execute("SELECT count(*) FROM outbox_message"))
            found["rows_left"] = waiting
        return found


def outbox(size, rounds):
    return in_turns({
        "without": lambda: emitting(size),
        "to a queue": lambda: emitting(size, to_queue=True),
        "to HTTP": lambda: emitting(size, to_http=True),
        "to a queue, beside an old snapshot": lambda: emitting(size, to_queue=True, snapshot=True),
        "to a queue, after a million others": lambda: emitting(size, to_queue=True, pending=1_000_000),
    }, rounds)


HELD = {"postgres": ("sha256(i::text::bytea)", "convert_to({}, 'UTF8')"),
        "mysql": ("unhex(sha2(i, 256))", "{}"),
        "sqlite": ("randomblob(32)", "CAST({} AS BLOB)")}
HELD_CAUSES = 20
HELD_ROWS = """
INSERT INTO held_cause (id, consumer, event_type, reason, cause, messages, bytes, first_held_at, last_held_at)
WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {causes})
SELECT i, 'bench', 'points.awarded', 'rejected', {text}, {rows} / {causes}, 100 * {rows} / {causes},
       CURRENT_TIMESTAMP, CURRENT_TIMESTAMP FROM n;
INSERT INTO held_message (consumer, queue, hold_key, message_id, event_id, event_type, reason, detail, body,
                          enqueued_at, first_held_at, last_held_at, cause)
WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
SELECT 'bench', 'orders', {key}, 'message', {event}, 'points.awarded', 'rejected', {text}, {body},
       CURRENT_TIMESTAMP, CURRENT_TIMESTAMP, CURRENT_TIMESTAMP, 1 + i % {causes} FROM n;
ANALYZE{table};
"""
PAGES = ("/", "/held", "/held/cause/1", "/held/cause/1?after={middle}", "/held/{middle}", "/event?id=evt-{middle}",
         "/activity", "/outbox")


def pages(backend, rows):
    """How long each page takes, in milliseconds, with so many messages held: the longest of some answers, and the first."""
    join = "concat({}, {})" if backend == "mysql" else "{} || {}"
    key, body = HELD[backend]
    event = join.format("'evt-'", "i")
    payload = "'{\"account_id\":1,\"points\":1}}'"
    payload = join.format("'{\"event_id\":\"evt-'", join.format("i", f"'\",\"event_type\":\"points.awarded\",\"payload\":{payload[1:]}"))
    with database(backend) as target, emulator() as queue:
        file, _ = configuration(target, queue.endpoint, "")
        subprocess.run([HAPAX, "migrate", f"--config={file}"], check=True, stdout=subprocess.DEVNULL)
        target.execute(HELD_ROWS.format(rows=rows, causes=HELD_CAUSES, key=key, event=event, body=body.format(payload),
                                        text=join.format("'there is no account '", "i"),
                                        table=" TABLE held_message" if backend == "mysql" else ""))
        found = {}
        with service(target, queue.endpoint) as process:
            for page in PAGES:
                times = []
                for _ in range(6):
                    start = time.monotonic()
                    url = process.metrics.replace("/metrics", page.format(middle=rows // 2))
                    urllib.request.urlopen(url, timeout=30).read()
                    times.append((time.monotonic() - start) * 1000)
                found[page] = {"first": times[0], "longest": max(times[1:])}
        log("pages", backend, {page: [round(time) for time in times.values()] for page, times in found.items()})
        return found


@contextmanager
def looked_at(process):
    """Somebody has the page open, and metrics are scraped: more often than either does by itself."""
    is_over = threading.Event()

    def look():
        while not is_over.wait(1):
            for page in ("/", "/held", "/metrics"):
                urllib.request.urlopen(process.metrics.replace("/metrics", page), timeout=30).read()

    looking = threading.Thread(target=look)
    looking.start()
    try:
        yield
    finally:
        is_over.set()
        looking.join()


def observed(messages, page=False, sampling=None):
    with database("postgres") as target, emulator() as queue, receiver() as sink:
        send(queue.endpoint, messages)
        more = "" if sampling is None else f'[traces]\nendpoint = "{sink}"\nsampling = {sampling}\n'
        with service(target, queue.endpoint, more=more) as process, looked_at(process) if page else nullcontext():
            return drain([process], messages)


def watched(size, held, rounds):
    """What it costs to look."""
    return {"held": held,
            "pages": {backend: pages(backend, held) for backend in ("postgres", "mysql", "sqlite")},
            "throughput": in_turns({
                "nobody": lambda: observed(size),
                "the page, every second": lambda: observed(size, page=True),
                "traces of 1 %": lambda: observed(size, sampling=0.01),
                "traces of all": lambda: observed(size, sampling=1),
            }, rounds)}


def micro(quick):
    """The pieces, by criterion: nanoseconds by name."""
    times = ["--warm-up-time=0.1", "--measurement-time=0.2"] if quick else ["--warm-up-time=1", "--measurement-time=3"]
    subprocess.run(["cargo", "bench", "--locked", "--features=mysql", "--bench=micro", "--", "--sample-size=50", *times],
                   cwd=ROOT, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    found = {}
    for file in sorted((TARGET.parent / "criterion").glob("**/new/estimates.json")):
        name = json.loads((file.parent / "benchmark.json").read_text())["full_id"]
        found[name] = json.loads(file.read_text())["median"]["point_estimate"]
    return found


def machine():
    model = next((line.split(":")[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines()
                  if line.startswith("model name")), platform.machine())
    version = lambda *command: subprocess.run(command, capture_output=True, text=True).stdout.strip().splitlines()[0]
    return {"cores": os.cpu_count(), "processor": model, "date": time.strftime("%Y-%m-%d"),
            "versions": ["PostgreSQL " + version(PGBENCH, "--version").split()[2],
                         "MariaDB " + version(os.environ["TEST_MYSQL_SERVER"], "--version").split("Ver ")[1].split("-")[0],
                         version(HAPAX, "--version"), "Node " + version("node", "--version")]}


def latency(size, seconds, rounds, quick):
    rate = statistics.median(sustained(5 * size)["per_second"] for _ in range(rounds))
    log("sustained", round(rate))
    return {"sustained_per_second": rate,
            "at": {part: median([latencies(rate * part / 100, seconds * 2) for _ in range(rounds)]) for part in (10, 50, 90)},
            "lone": lone(50 if quick else 300), "idle": idle(2 if quick else 30)}


def measurements(quick, size, seconds, rounds, most_claims):
    return {"throughput": lambda: in_turns(throughput(size, seconds), rounds),
            "duplicates": lambda: in_turns(duplicates(size), rounds),
            "latency": lambda: latency(size, seconds, rounds, quick),
            "growth": lambda: growth(*(size, 10_000) if quick else (200_000, most_claims), rounds),
            "routing": lambda: routing.measure(size, rounds, quick),
            "backlog": lambda: backlog(size if quick else 1_000_000),
            "outbox": lambda: outbox(size, rounds),
            "watched": lambda: watched(2 * size, 10_000 if quick else 5_000_000, rounds),
            "micro": lambda: micro(quick)}


def main():
    arguments = argparse.ArgumentParser(description="The benchmarks of hapax.")
    arguments.add_argument("--quick", action="store_true", help="every part, but short: figures mean nothing")
    arguments.add_argument("--only", choices=PARTS, action="append")
    arguments.add_argument("--rounds", type=int, default=3)
    arguments.add_argument("--claims", type=int, default=10_000_000, help="that are in the table before, at most")
    arguments.add_argument("--results", type=Path, default=HERE / "results")
    given = arguments.parse_args()
    size, seconds, rounds = (10_000, 1, 1) if given.quick else (120_000, 5, given.rounds)
    file = given.results / "results.json"
    given.results.mkdir(exist_ok=True)
    found = json.loads(file.read_text()) if file.exists() else {}
    found["machine"] = machine()
    for part, measure in measurements(given.quick, size, seconds, rounds, given.claims).items():
        if not given.only or part in given.only:
            found[part] = measure()
            log(part, found[part])
            file.write_text(json.dumps(found, indent=1) + "\n")
    report.write(json.loads(file.read_text()), given.results)


if __name__ == "__main__":
    main()
