"""Turns results.json into a table (README.md) and plots (SVG)."""

import matplotlib
import routing

matplotlib.use("svg")
matplotlib.rcParams.update({"svg.hashsalt": "hapax", "font.size": 9, "axes.spines.top": False, "axes.spines.right": False})
import matplotlib.pyplot as plt  # noqa: E402

OWN, OTHERS = "#1f6f8b", "#b8b8b8"
BASELINE = {"postgres": "pgbench", "mysql": "mysql one by one", "sqlite": "sqlite one by one"}
NAMES = {"pgbench": "pgbench, one transaction per event", "python": "Python consumer (psycopg 3, official SDK)",
         "node": "Node consumer (pg)", "mysql one by one": "MariaDB, one transaction per event",
         "sqlite one by one": "SQLite, one transaction per event"}
DATABASES = {"postgres": "PostgreSQL", "mysql": "MariaDB", "sqlite": "SQLite"}
# Display names for scenario keys in results.json.
LABELS = {"to a queue": "queue", "to HTTP": "HTTP",
          "to a queue, beside an old snapshot": "queue, with a long-running snapshot open",
          "to a queue, after a million others": "queue, with a million messages pending",
          "nobody": "none", "the page, every second": "admin UI, loaded every second",
          "traces of 1 %": "tracing, 1 % sampled", "traces of all": "tracing, 100 % sampled"}


def name_of(key):
    if key in NAMES:
        return NAMES[key]
    if key.startswith("pgbench, "):
        return f"{NAMES['pgbench']}, {key.removeprefix('pgbench, ')}"
    backend, rest = key.split(" ", 1)
    rest = rest.replace("rust", "Rust applier", 1)
    return f"hapax, {DATABASES[backend]}, {rest}"


def number(value):
    return f"{value:,.0f}"


def throughput(found):
    lines = ["| scenario | deliveries/s | ratio to baseline | hapax CPU per delivery | peak memory | events per transaction |",
             "|---|--:|--:|--:|--:|--:|"]
    for key, result in found.items():
        backend = key.replace(",", "").split(" ")[0]
        baseline = found[BASELINE.get(backend, "pgbench")]["per_second"]
        clients = f" (best: {result['clients']:.0f} clients)" if "clients" in result else ""
        cost = [f"{result['cpu_micros']:.1f} µs", f"{result['memory_mib']:.0f} MiB", f"{result['batch_events']:.0f}"] \
            if "cpu_micros" in result else [""] * 3
        cells = [name_of(key) + clients, number(result["per_second"]), f"{result['per_second'] / baseline:.2f}", *cost]
        lines.append(f"| {' | '.join(cells)} |")
    return lines


def ratios(found):
    rate = lambda key: found[key]["per_second"]
    wanted = [("PostgreSQL : best pgbench", "postgres sql", "pgbench", "≥ 5"),
              ("… 1 ms away", "postgres sql, 1 ms away", "pgbench, 1 ms away", "≥ 10"),
              ("… 5 ms away", "postgres sql, 5 ms away", "pgbench, 5 ms away", "≥ 10"),
              ("… with :batch", "postgres :batch", "pgbench", "≥ 7"),
              ("PostgreSQL : Python consumer", "postgres sql", "python", "≥ 10"),
              ("PostgreSQL : Node consumer", "postgres sql", "node", ""),
              ("PostgreSQL, Rust applier : best pgbench", "postgres rust", "pgbench", "≥ 1.5"),
              ("MariaDB : one transaction per event", "mysql sql", "mysql one by one", "≥ 6"),
              ("SQLite : one transaction per event", "sqlite sql", "sqlite one by one", "≥ 4")]
    for backend, aim in (("postgres", "≥ 0.85"), ("mysql", "≥ 0.8"), ("sqlite", "")):
        key = f"{backend} sql"
        wanted.append((f"{DATABASES[backend]}: hot account : random accounts", f"{key}, hot account", key, aim))
    lines = ["| ratio | target | measured |", "|---|---|--:|"]
    return lines + [f"| {text} | {aim} | {rate(one) / rate(other):.2f} |" for text, one, other, aim in wanted]


def copies(found):
    lines = ["| scenario | deliveries/s, no duplicates | 30 % duplicates | ratio (target ≥ 1) |", "|---|--:|--:|--:|"]
    for key in (key for key in found if "," not in key):
        without, beside = found[key]["per_second"], found[f"{key}, 30 % duplicates"]["per_second"]
        lines.append(f"| {name_of(key)} | {number(without)} | {number(beside)} | {beside / without:.2f} |")
    return lines


def milliseconds(part):
    return f"{part['p50'] / 1000:.1f} | {part['p99'] / 1000:.1f}"


def latency(found):
    lines = [f"With a producer on the same machine, the maximum sustained rate is {number(found['sustained_per_second'])} "
             "events/s. The table shows latency at fractions of that rate.", "",
             "| load | send to commit, ms: p50 | p99 | commit to delete, ms: p50 | p99 |", "|---|--:|--:|--:|--:|"]
    for part, times in found["at"].items():
        lines.append(f"| {part} % | {milliseconds(times['send_to_commit_micros'])} "
                     f"| {milliseconds(times['commit_to_delete_micros'])} |")
    alone, bare = found["lone"]["send_to_commit_micros"], found["lone"]["bare_micros"]
    return lines + ["", f"A single event is committed {alone['p50'] / 1000:.2f} ms (p50; p99 {alone['p99'] / 1000:.2f} ms) after "
                    f"it is sent. Without hapax, the same round trips (SendMessage, a poll response and one transaction) "
                    f"take {bare['p50'] / 1000:.2f} ms (p99 {bare['p99'] / 1000:.2f} ms): a ratio of "
                    f"{alone['p50'] / bare['p50']:.2f}.", "",
                    f"When idle, hapax uses {found['idle']['percent_of_a_core']:.2f} % of a core and "
                    f"{found['idle']['memory_mib']:.0f} MiB."]


def claims(found):
    lines = ["The next table varies the number of stored claims, with random ids (UUID version 4). The first round after a "
             "checkpoint is listed separately because it causes full-page writes.", "",
             "| database | stored claims | first round, events/s | later rounds | bytes per claim |", "|---|--:|--:|--:|--:|"]
    for backend, results in found.items():
        lines += [f"| {DATABASES[backend]} | {number(result['before'])} | {number(result['first'])} "
                  f"| {number(result['later'])} | {number(result['bytes'])} |" for result in results]
    return [*lines, ""]


def growth(found):
    lines = []
    for what in ("processes", "event types"):
        values = found[what]
        lines += [f"| {what} | " + " | ".join(values) + " |", "|---|" + "--:|" * len(values),
                  "| events/s | " + " | ".join(number(rate) for rate in values.values()) + " |", ""]
    return lines + claims(found["claims"])


def backlog(found):
    memory = found["memory_mib"]
    return [f"A backlog of {number(found['messages'])} messages is processed at {number(found['per_second'])} events/s. "
            "Memory use as the backlog is processed:", "",
            "| progress | " + " | ".join(memory) + " |", "|---|" + "--:|" * len(memory),
            "| MiB | " + " | ".join(f"{value:.0f}" for value in memory.values()) + " |", ""]


def outbox(found):
    alone = found["without"]["per_second"]
    lines = ["Each event also writes one outbox message in its transaction.", "",
             "| target | events applied/s | ratio to no outbox | messages sent/s |", "|---|--:|--:|--:|",
             f"| none | {number(alone)} | | |"]
    for name, result in found.items():
        if name != "without":
            lines.append(f"| {LABELS.get(name, name)} | {number(result['per_second'])} | {result['per_second'] / alone:.2f} "
                         f"| {number(result['sent_per_second'])} |")
    return lines


def watched(found):
    lines = [f"Response times in milliseconds with {number(found['held'])} held messages, for the first request and the slowest "
             "of the next five:", "", "| page | " + " | ".join(f"{DATABASES[backend]}: first | slowest" for backend in found["pages"]) + " |",
             "|---|" + "--:|--:|" * len(found["pages"])]
    for page in next(iter(found["pages"].values())):
        times = [result[page][which] for result in found["pages"].values() for which in ("first", "longest")]
        lines.append(f"| `{page.replace('{middle}', 'N')}` | " + " | ".join(number(time) for time in times) + " |")
    rates = {name: result["per_second"] for name, result in found["throughput"].items()}
    lines += ["", "Throughput with monitoring enabled (PostgreSQL):", "", "| monitoring | events/s | ratio to none |", "|---|--:|--:|"]
    return lines + [f"| {LABELS.get(name, name)} | {number(rate)} | {rate / rates['nobody']:.2f} |" for name, rate in rates.items()]


def plot_throughput(found, folder):
    keys = [key for key in found if "," not in key][::-1]
    figure, axes = plt.subplots(figsize=(8, 0.34 * len(keys) + 0.8))
    rates = [found[key]["per_second"] for key in keys]
    colours = [OWN if name_of(key).startswith("hapax") else OTHERS for key in keys]
    bars = axes.barh([name_of(key) for key in keys], rates, color=colours)
    axes.bar_label(bars, [number(rate) for rate in rates], padding=3)
    axes.set_xlabel("events per second, durable commits")
    axes.xaxis.set_major_formatter("{x:,.0f}")
    axes.margins(x=0.12)
    save(figure, folder / "throughput.svg")


def save(figure, file):
    figure.tight_layout()
    figure.savefig(file, metadata={"Date": None})
    plt.close(figure)


def write(found, folder):
    machine = found["machine"]
    lines = ["# Benchmarks", "",
             f"Measured with `benches/run` on {machine['date']}: {machine['cores']} cores ({machine['processor']}), "
             f"{', '.join(machine['versions'])}. The emulated queue, hapax, the database and the producer share these cores. Commits are "
             "durable. Each figure is the median of several rounds. Ratios are more reliable than absolute figures. "
             "Sections can come from separate runs, so compare figures only within a table.", ""]
    if "throughput" in found:
        lines += ["## Throughput", "", "![events per second](throughput.svg)", "",
                  "Each scenario processes a backlog of 200-byte events. An event adds points to one of 10,000 accounts. "
                  "*Hot account* sends every event to the same account. *1 ms away* adds 1 ms to each database round trip.", "",
                  *throughput(found["throughput"]), "", *ratios(found["throughput"]), ""]
        plot_throughput(found["throughput"], folder)
    if "duplicates" in found:
        lines += ["### Duplicates", "", "30 % of the deliveries repeat one of the previous 1,000 messages.", "",
                  *copies(found["duplicates"]), ""]
    if "latency" in found:
        lines += ["## Latency (PostgreSQL)", "", *latency(found["latency"]), ""]
    if "growth" in found:
        lines += ["## Scaling (PostgreSQL unless noted)", "", *growth(found["growth"])]
    if "routing" in found:
        lines += routing.report(found["routing"])
    if "outbox" in found:
        lines += ["## Outbox (PostgreSQL)", "", *outbox(found["outbox"]), ""]
    if "watched" in found:
        lines += ["## Admin UI and tracing", "", *watched(found["watched"]), ""]
    if "backlog" in found:
        lines += backlog(found["backlog"])
    if "micro" in found:
        lines += ["## Microbenchmarks (criterion)", "", "| benchmark | time |", "|---|--:|"]
        lines += [f"| {name.replace('/', ', ')} | {nanos / 1000:,.2f} µs |" for name, nanos in found["micro"].items()]
    (folder / "README.md").write_text("\n".join(lines).rstrip() + "\n")
