"""Checks the expected Protobuf and JSON Schema verdicts against buf and jsonsubschema."""

import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from jsonsubschema import isSubschema  # type: ignore[import-untyped]

RULES = {
    "use": ["WIRE", "MESSAGE_NO_DELETE"],
    "except": [
        "FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED",
        "ENUM_VALUE_NO_DELETE_UNLESS_NUMBER_RESERVED",
        "RESERVED_MESSAGE_NO_DELETE",
    ],
}


def buf(writer: str, reader: str) -> bool:
    with tempfile.TemporaryDirectory() as old, tempfile.TemporaryDirectory() as new:
        for folder, text in [(old, writer), (new, reader)]:
            body = text if "message" in text else f"message M {{ {text} }}"
            Path(folder, "m.proto").write_text(f'syntax = "proto{2 if "required" in text else 3}"; {body}')
            Path(folder, "buf.yaml").write_text(json.dumps({"version": "v2", "breaking": RULES}))
        command = [str(Path(sys.executable).with_name("buf")), "breaking", new, "--against", old, "--error-format=json"]
        result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
        assert result.returncode in (0, 100) and "COMPILE" not in result.stdout + result.stderr, result
        return result.returncode == 0


def subschema(writer: str, reader: str) -> bool:
    return bool(isSubschema(json.loads(writer), json.loads(reader)))


def check(table: str, can_read: Callable[[str, str], bool]) -> bool:
    lines = Path(sys.argv[1], table).read_text().splitlines()
    rows = [line.split(" | ") for line in lines if not line.startswith("#") and line.count(" | ") == 2]
    agreed = 0
    for expected, old, new in rows:
        found = [["none", "forward"], ["backward", "full"]][can_read(old, new)][can_read(new, old)]
        agreed += found == expected
        if found != expected:
            print(f"expected {expected}, found {found}: {old} | {new}")
    print(f"{table}: {agreed} of {len(rows)} verdicts agree")
    return agreed == len(rows)


if __name__ == "__main__":
    sys.exit(not all([check("json.txt", subschema), check("protobuf.txt", buf)]))
