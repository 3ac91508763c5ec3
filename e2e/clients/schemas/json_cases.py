"""Generates JSON Schemas with values."""

import json
import random
from collections.abc import Callable
from typing import Any

from cases import RECORDS, TEXTS, Case, double, integer

# A schema, and a function that makes a value.
Type = tuple[dict[str, Any], Callable[[], Any]]
DRAFTS = ["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"]
# Patterns that Python, Go and Java read alike.
PATTERNS = {r"^[a-z]+-\d{2}$": ["ab-12"], r"^\S+@\S+$": ["zoë@example.org"], r"(^a|b$)": ["ax", "xb"]}


class Generator:
    def __init__(self, rng: random.Random, keyword: str) -> None:
        self.rng, self.keyword = rng, keyword
        self.definitions: dict[str, Any] = {}

    def scalar(self) -> Type:
        rng = self.rng
        pattern, listed = rng.choice(list(PATTERNS)), [1, "1", None, [1.5], {"a": True}]
        choices: list[Type] = [
            ({"type": "boolean"}, lambda: rng.random() < 0.5),
            ({"type": "integer", "minimum": -(2**63), "maximum": 2**63 - 1}, lambda: integer(rng, 64)),
            ({"type": "integer", "minimum": 0}, lambda: integer(rng, 64, is_signed=False)),
            ({"type": "number"}, lambda: double(rng)),
            ({"type": "number", "multipleOf": 0.25}, lambda: rng.randint(-99, 99) / 4),
            ({"type": ["string", "null"], "maxLength": 10}, lambda: rng.choice([*TEXTS, None])),
            ({"type": "string", "maxLength": 1}, lambda: rng.choice("aë😀")),
            ({"type": "string", "pattern": pattern}, lambda: rng.choice(PATTERNS[pattern])),
            ({"type": "string", "format": "date-time"}, lambda: "2026-02-28T23:59:59.5+01:00"),
            ({"enum": listed}, lambda: rng.choice(listed)),
        ]
        return rng.choice(choices)

    def collection(self, depth: int) -> Type:
        rng, (schema, make) = self.rng, self.any(depth)
        choices: list[Type] = [
            ({"type": "array", "items": schema}, lambda: [make() for _ in range(rng.randrange(3))]),
            ({"type": "object", "additionalProperties": schema}, lambda: {key: make() for key in rng.sample(TEXTS, 2)}),
            (
                {"type": "object", "patternProperties": {r"^x-.+$": schema}, "additionalProperties": False},
                lambda: {"x-ë": make()},
            ),
        ]
        return rng.choice(choices)

    def record(self, depth: int, first: Type | None = None) -> Type:
        rng = self.rng
        types = ([first] if first else []) + [self.any(depth) for _ in range(rng.randint(1, 2 + depth))]
        fields = {f"f{index}": it for index, it in enumerate(types)}
        required = ["f0", *(name for name in list(fields)[1:] if rng.random() < 0.5)]
        properties = {name: it[0] for name, it in fields.items()}
        schema = {"type": "object", "properties": properties, "required": required, "additionalProperties": False}
        return schema, lambda: {name: it[1]() for name, it in fields.items() if name in required or rng.random() < 0.7}

    def union(self, depth: int) -> Type:
        rng = self.rng
        branches = [self.record(depth, ({"const": 1}, lambda: 1)), self.record(depth, ({"const": 2}, lambda: 2))]
        branches.append(({"type": "null"}, lambda: None))
        return {rng.choice(["oneOf", "anyOf"]): [it[0] for it in branches]}, lambda: rng.choice(branches)[1]()

    def definition(self, depth: int) -> Type:
        schema, make = self.any(depth)
        name = f"D{len(self.definitions)}"
        self.definitions[name] = schema
        return {"$ref": f"#/{self.keyword}/{name}"}, make

    def any(self, depth: int) -> Type:
        if depth == 0 or self.rng.random() < 0.4:
            return self.scalar()
        composites: list[Callable[[int], Type]] = [self.collection, self.record, self.union, self.definition]
        return self.rng.choice(composites)(depth - 1)

    def document(self, draft: str, depth: int, first: Type | None = None) -> tuple[str, Callable[[], Any]]:
        schema, make = self.record(depth, first)
        return json.dumps({"$schema": draft, "title": "Root", **schema, self.keyword: self.definitions}), make


def generate(rng: random.Random, name: str) -> Case:
    draft, keyword = rng.choice(list(zip(DRAFTS, ["definitions", "$defs"], strict=True)))
    shared, make_shared = Generator(rng, keyword).document(draft, 1)
    text, make = Generator(rng, keyword).document(draft, 3, ({"$ref": f"{name}.json"}, make_shared))
    values = [make() for _ in range(RECORDS)]
    return Case(name, "JSON", text, (f"{name}.json", shared), [(it, it) for it in values])
