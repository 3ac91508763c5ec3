"""Generates Avro schemas with values."""

import datetime
import json
import random
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from cases import FLOATS, RECORDS, TEXTS, Case, double, integer

EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


@dataclass
class Type:
    schema: Any
    # Its name in a union.
    name: str
    # Makes a value for fastavro and for the command line.
    make: Callable[[], tuple[Any, Any]]


class Generator:
    def __init__(self, rng: random.Random, namespace: str) -> None:
        self.rng, self.namespace, self.count = rng, namespace, 0
        # Types that are already defined, and can be used by name.
        self.named: list[Type] = []

    def define(self, schema: dict[str, Any], make: Callable[[], tuple[Any, Any]]) -> Type:
        self.count += 1
        name = f"{self.namespace}.T{self.count}"
        self.named.append(Type(name, name, make))
        return Type({**schema, "name": name}, name, make)

    def octets(self, size: int) -> tuple[bytes, str]:
        data = self.rng.randbytes(size)
        return data, data.decode("latin-1")

    def primitive(self) -> Type:
        rng = self.rng
        makers: dict[str, Callable[[], Any]] = {
            "boolean": lambda: rng.random() < 0.5,
            "int": lambda: integer(rng, 32),
            "long": lambda: integer(rng, 64),
            "float": lambda: rng.choice(FLOATS),
            "double": lambda: double(rng),
            "string": lambda: rng.choice(TEXTS),
        }
        name = rng.choice([*makers, "bytes"])
        if name == "bytes":
            return Type(name, name, lambda: self.octets(rng.randrange(4)))
        return Type(name, name, lambda: (value := makers[name](), value))

    def logical(self) -> Type:
        rng, scale = self.rng, self.rng.randrange(5)

        def amount() -> tuple[Decimal, str]:
            value = Decimal(integer(rng, rng.choice([9, 64]))).scaleb(-scale)
            return value, f"{value:f}"

        def instant(origin: datetime.date, unit: str, most: int) -> tuple[Any, int]:
            count = rng.randint(-most, most)
            return origin + datetime.timedelta(**{unit: count}), count

        decimal = {"logicalType": "decimal", "precision": 20, "scale": scale}
        if rng.random() < 0.15:
            return self.define({"type": "fixed", "size": 9, **decimal}, amount)
        choices: list[tuple[str, dict[str, Any], Callable[[], tuple[Any, Any]]]] = [
            ("bytes", decimal, amount),
            ("int", {"logicalType": "date"}, lambda: instant(EPOCH.date(), "days", 50_000)),
            ("long", {"logicalType": "timestamp-millis"}, lambda: instant(EPOCH, "milliseconds", 2 * 10**12)),
            ("long", {"logicalType": "timestamp-micros"}, lambda: instant(EPOCH, "microseconds", 2 * 10**15)),
            ("string", {"logicalType": "uuid"}, lambda: (value := uuid.UUID(int=rng.getrandbits(128)), str(value))),
        ]
        name, attributes, make = rng.choice(choices)
        return Type({"type": name, **attributes}, name, make)

    def collection(self, depth: int) -> Type:
        rng, item = self.rng, self.any(depth)

        def array() -> tuple[Any, Any]:
            items = [item.make() for _ in range(rng.randrange(3))]
            return [it[0] for it in items], [it[1] for it in items]

        def mapping() -> tuple[Any, Any]:
            return unzip({key: item.make() for key in rng.sample([*TEXTS, "map", "long"], rng.randrange(3))})

        if rng.random() < 0.5:
            return Type({"type": "array", "items": item.schema}, "array", array)
        return Type({"type": "map", "values": item.schema}, "map", mapping)

    def union(self, depth: int) -> Type:
        rng, branches = self.rng, {}
        if rng.random() < 0.5:
            branches["null"] = Type("null", "null", lambda: (None, None))
        for _ in range(rng.randint(1, 3)):
            known = len(self.named)
            branch = self.any(depth, allows_union=False)
            if branches.setdefault(branch.name, branch) is not branch:
                del self.named[known:]

        def make() -> tuple[Any, Any]:
            branch = rng.choice(list(branches.values()))
            value, text = branch.make()
            return (None, None) if branch.name == "null" else ((branch.name, value), {branch.name: text})

        return Type([it.schema for it in branches.values()], "union", make)

    def record(self, depth: int, first: Type | None = None) -> Type:
        types = [first] if first else []
        types += [self.any(depth) for _ in range(self.rng.randint(1, 2 + depth))]
        fields = {f"f{index}": it for index, it in enumerate(types)}
        schema = {"type": "record", "fields": [{"name": name, "type": it.schema} for name, it in fields.items()]}
        return self.define(schema, lambda: unzip({name: it.make() for name, it in fields.items()}))

    def any(self, depth: int, allows_union: bool = True) -> Type:
        rng, symbols = self.rng, ["A", "NaN", "a"]
        choices = [self.primitive, self.primitive, self.logical]
        choices += [lambda: self.define({"type": "enum", "symbols": symbols}, lambda: (it := rng.choice(symbols), it))]
        choices += [lambda: self.define({"type": "fixed", "size": 2}, lambda: self.octets(2))]
        if self.named:
            choices += [lambda: rng.choice(self.named)]
        if depth > 0:
            choices += [lambda: self.collection(depth - 1), lambda: self.record(depth - 1)] * 2
            choices += [lambda: self.union(depth - 1)] * 4 * allows_union
        return rng.choice(choices)()


def unzip(pairs: dict[str, tuple[Any, Any]]) -> tuple[Any, Any]:
    return {key: it[0] for key, it in pairs.items()}, {key: it[1] for key, it in pairs.items()}


def generate(rng: random.Random, name: str) -> Case:
    shared = Generator(rng, f"{name}.shared").record(1)
    root = Generator(rng, name).record(3, Type(shared.name, shared.name, shared.make))
    values = [root.make() for _ in range(RECORDS)]
    return Case(name, "AVRO", json.dumps(root.schema), (shared.name, json.dumps(shared.schema)), values)
