"""What the generators of `roundtrip.py` have in common."""

import random
from dataclasses import dataclass, field
from typing import Any

TEXTS = ["", "a", "null", "NaN", "12.34", "Zoë", "中文", "😀", 'q"\\', "line\nbreak", "\x00\x7f", "{}", "string"]
DOUBLES = [0.0, -1.5, 0.1, 1e300, 5e-324, 2.0**53, 1 / 3]
FLOATS = [0.0, -1.5, 0.10000000149011612, 2.0**127, 2.0**-149, 16777216.0]
RECORDS = 6


@dataclass
class Case:
    """A schema and some values. Its name is that of its topic, and is unique among type names too."""

    name: str
    kind: str
    text: str
    # The name and text of the one schema that it references.
    reference: tuple[str, str]
    # Each value as Python's serializer takes it, and as `klamm produce --encode` does.
    values: list[tuple[Any, Any]] = field(default_factory=list)
    # The full name of the Protobuf message of all values.
    message: str = ""
    # Where nested Protobuf messages are declared among the fields: "first", "last" or "anywhere".
    nesting: str = "first"


def integer(rng: random.Random, bits: int, is_signed: bool = True) -> int:
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if is_signed else (0, 2**bits - 1)
    return rng.choice([0, 1, low, high, rng.randint(low, high), rng.randint(max(low, -200), 200)])


def double(rng: random.Random) -> float:
    return rng.choice([*DOUBLES, rng.uniform(-1e6, 1e6)])
