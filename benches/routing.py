"""Measures ordering keys, many event types and fairness between queues, on PostgreSQL."""

import http.client
import json
import random
import statistics
import time
import urllib.parse
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from typing import Any

import parts

ADD = "UPDATE account SET balance = balance + 1 WHERE id = :id"
GUARDED = "UPDATE account SET balance = :version WHERE id = :id AND balance = :version - 1"
SLOW = f"{ADD} AND (SELECT count(*) FROM pg_sleep(0.02)) = 1"
KEY = 'ordering_key = ":id"\norder_by = ":version"'


def event(key: int, version: int, kind: int = 0) -> str:
    payload = {"id": key, "version": version}
    return json.dumps({"event_id": f"{key}-{version}", "event_type": f"t{kind}", "payload": payload})


def send(endpoint: str, bodies: Sequence[str], queue: str = parts.QUEUE) -> None:
    """Uses one connection, so that the queue receives the events in this order."""
    with closing(http.client.HTTPConnection(endpoint.removeprefix("http://"), timeout=30)) as link:
        for start in range(0, len(bodies), 16):
            form = {f"msgBody.{n}": body for n, body in enumerate(bodies[start : start + 16])}
            form |= {"Action": "BatchSendMessage", "queueName": queue}
            link.request("POST", "/", urllib.parse.urlencode(form).encode())
            if (response := json.load(link.getresponse()))["code"] != 0:
                raise SystemExit(f"the emulator refused a batch: {response}")


def appliers(sql: str, settings: str = "", types: int = 1) -> str:
    entry = f'sql = "{sql}"\nrows = 1\n{settings}\n'
    return "".join(f'[[applier]]\nevent_type = "t{n}"\n{entry}' for n in range(types))


@contextmanager
def fixture(accounts: int = parts.ACCOUNTS) -> Iterator[tuple[Any, str]]:
    database = parts.Database("postgres", accounts)
    try:
        with parts.emulator(parts.QUEUE, "live", visibility=30) as emulator:
            yield database, emulator.endpoint
    finally:
        database.drop()


def wait_for_total(database: Any, process: Any, total: int, interval: float) -> None:
    query = "SELECT sum(balance) FROM account"
    parts.until(lambda: int(database.execute(query)) == total, process, pause=interval)


def backlog_seconds(bodies: Sequence[str], accounts: int, configuration: str) -> float:
    """The time from process start until the whole backlog is applied."""
    with fixture(accounts) as (database, endpoint):
        send(endpoint, bodies)
        start = time.monotonic()
        with parts.service(database, endpoint, types=0, more=configuration) as process:
            wait_for_total(database, process, len(bodies), 0.25)
            return time.monotonic() - start


def in_order(size: int, sql: str, settings: str) -> float:
    """Each key has ten versions, which are 100 messages apart."""
    bodies = [event(n // 1000 * 100 + n % 100 + 1, n // 100 % 10 + 1) for n in range(size)]
    return size / backlog_seconds(bodies, size // 10, appliers(sql, settings))


def many_types(size: int, types: int) -> float:
    draw = random.Random(1)
    bodies = [event(draw.randint(1, parts.ACCOUNTS), n, n % types) for n in range(size)]
    return size / backlog_seconds(bodies, parts.ACCOUNTS, appliers(ADD, types=types))


def reversed_versions() -> float:
    with (
        fixture(1) as (database, endpoint),
        parts.service(database, endpoint, types=0, more=appliers(GUARDED, KEY)) as process,
    ):
        for version in range(100, 1, -1):
            send(endpoint, [event(1, version)])
            time.sleep(0.03)
        start = time.monotonic()
        send(endpoint, [event(1, 1)])
        wait_for_total(database, process, 100, 0.01)
        return time.monotonic() - start


def live_p99(seconds: int) -> float:
    """One event a second beside 40,000 slow events of the same type in another queue."""
    with fixture(40_001) as (database, endpoint):
        send(endpoint, [event(key, 1) for key in range(2, 40_002)])
        live = f'[[queue]]\nname = "live"\nendpoint = "{endpoint}"\n'
        with parts.service(database, endpoint, types=0, more=live + appliers(SLOW)) as process:

            def has_reached(version: int) -> bool:
                return int(database.execute("SELECT balance FROM account WHERE id = 1")) == version

            waits = []
            for version in range(1, seconds + 1):
                start = time.monotonic()
                send(endpoint, [event(1, version)], "live")
                parts.until(partial(has_reached, version), process)
                waits.append(time.monotonic() - start)
                time.sleep(max(0, 1 - waits[-1]))
            return sorted(waits)[len(waits) * 99 // 100]


def medians(cases: dict[str, Callable[[], float]], rounds: int) -> dict[str, float]:
    runs = [{name: case() for name, case in cases.items()} for _ in range(rounds)]
    return {name: statistics.median(run[name] for run in runs) for name in cases}


def measure(size: int, rounds: int, quick: bool) -> dict[str, Any]:
    keys: dict[str, Callable[[], float]] = {
        "no ordering key": partial(in_order, size, ADD, ""),
        "ordering key": partial(in_order, size, ADD, KEY),
        "ordering key and version guard": partial(in_order, size, GUARDED, KEY),
    }
    times: dict[str, Callable[[], float]] = {
        "100 reversed versions of one key, from sending version 1": reversed_versions,
        "5,000 events of 3,000 types, from process start": lambda: 5000 / many_types(5000, 3000),
    }
    live = "p99 of one event per second, beside a queue with 40,000 events of 20 ms each"
    return {
        "events": size,
        "keys": medians(keys, rounds),
        "types": medians({str(n): partial(many_types, size, n) for n in (1, 50, 500)}, rounds),
        "seconds": medians(times, rounds) | {live: live_p99(3 if quick else 100)},
    }


def report(found: dict[str, Any]) -> list[str]:
    lines = ["## Ordering and fairness (PostgreSQL)", ""]
    lines += [f"Rates cover a backlog of {found['events']:,} events, from process start.", ""]
    for heading, rates in (("events in order", found["keys"]), ("event types", found["types"])):
        first = next(iter(rates.values()))
        lines += [f"| {heading} | events/s | ratio |", "|---|--:|--:|"]
        lines += [f"| {name} | {rate:,.0f} | {rate / first:.2f} |" for name, rate in rates.items()]
        lines.append("")
    lines += ["| scenario | seconds |", "|---|--:|"]
    return [*lines, *(f"| {name} | {took:.2f} |" for name, took in found["seconds"].items()), ""]
