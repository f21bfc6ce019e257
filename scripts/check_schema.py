"""Validate example configurations against deploy/hapax.schema.json."""

import json
import re
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

from jsonschema import Draft7Validator  # type: ignore[import, unused-ignore]

EVERY_KEY = "tests/data/releases/bf3cea0/every-key.toml"
# Supplies the required keys that a fragment omits.
BASE = {
    "consumer": "shop",
    "database": {"url": "sqlite://app.db"},
    "queue": [{"name": "orders", "endpoint": "http://127.0.0.1:1"}],
}
VALID = [
    "drain_timeout = '${SECONDS}s'",
    "drain_timeout = '0.5h 10 minutes'",
    "log.format = '${FORMAT}'",
    "target = [{ name = '${NAME}', url = '${URL}', method = '${METHOD}' }]",
]
INVALID = [
    "customer = 'shop'",
    "queue = []",
    "drain_timeout = '30'",
    "max_memory_mib = 0",
    "database.url = 'oracle://host/db'",
    "credentials = { file = 'f', role = 'r' }",
    "log.format = 'JSON'",
    "applier.rows = 'all'",
    "applier.parameters.n.type = '${TYPE}'",
    "target = [{ name = 't', queue = 'q' }]",
]


def examples() -> Iterator[tuple[str, str]]:
    """Yield the source and text of each shipped or documented configuration."""
    for pattern in ("deploy/**/hapax.toml", "src/**/hapax.toml", EVERY_KEY):
        for file in Path().glob(pattern):
            yield str(file), file.read_text()
    for page in [*Path("docs").rglob("*.md"), *Path().glob("README*.md")]:
        for block in re.findall(r"```toml\n(.*?)```", page.read_text(), re.DOTALL):
            if "[dependencies]" not in block:
                yield str(page), block


def errors(validator: Draft7Validator, text: str) -> list[str]:
    """Complete a configuration fragment and return its schema violations."""
    config = tomllib.loads(text)
    if "sql" in config:
        config = {"applier": config}
    if isinstance(config.get("applier"), dict):
        config["applier"] = [{"event_type": "t", "sql": "SELECT 1"} | config["applier"]]
    found = validator.iter_errors(BASE | config)
    return [f"{error.json_path}: {error.message}" for error in found]


def main() -> None:
    """Exit with an error if the schema misjudges any configuration."""
    schema = json.loads(Path("deploy/hapax.schema.json").read_text())
    Draft7Validator.check_schema(schema)
    validator = Draft7Validator(schema)
    valid = [*examples(), *((text, text) for text in VALID)]
    failures = [f"wrongly accepted: {text}" for text in INVALID if not errors(validator, text)]
    for source, text in valid:
        failures += [f"{source}: {error}" for error in errors(validator, text)]
    if failures:
        sys.exit("\n".join(failures))
    print(f"schema: {len(valid)} valid and {len(INVALID)} invalid configurations checked")


if __name__ == "__main__":
    main()
