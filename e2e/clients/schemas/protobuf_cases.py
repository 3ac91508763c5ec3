"""Generates Protobuf schemas with values. buf compiles them, as it would for generated classes."""

import random
import subprocess
import sys
from pathlib import Path
from typing import Any

from cases import FLOATS, RECORDS, TEXTS, Case, double, integer
from google.protobuf import (  # type: ignore[import-untyped]
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
)

KEYS = [
    "int32",
    "int64",
    "uint32",
    "uint64",
    "sint32",
    "sint64",
    "fixed32",
    "fixed64",
    "sfixed32",
    "sfixed64",
    "bool",
    "string",
]
WELL_KNOWN = ["google.protobuf.Timestamp", "google.protobuf.Duration", "google.protobuf.Int64Value"]
DEPTH = 3
IMPORTS = "".join(f'import "google/protobuf/{it}.proto";\n' for it in ["duration", "timestamp", "wrappers"])


class Generator:
    def __init__(self, rng: random.Random, package: str, imported: list[str], nesting: str) -> None:
        self.rng, self.package, self.count, self.nesting = rng, package, 0, nesting
        self.is_proto2 = rng.random() < 0.3
        self.types = [*KEYS, "float", "double", "bytes", *imported * 2]
        self.messages: list[str] = []

    def number(self) -> int:
        """A new number. They are not in order."""
        self.count += 1
        return self.count * 37 % 1009

    def field(self, label: str, kind: str | None = None) -> str:
        number = self.number()
        return f"{label} {kind or self.rng.choice(self.types)} field_{number} = {number};"

    def member(self, scope: str, depth: int) -> str:
        rng = self.rng
        match rng.randrange(8 if depth > 0 else 6):
            case 0:
                return self.field("", f"map<{rng.choice(KEYS)}, {rng.choice(self.types)}>")
            case 1:
                return f"oneof choice_{self.number()} {{ {self.field('')} {self.field('')} }}"
            case 2:
                name = f"E{self.number()}"
                self.types.append(f".{scope}.{name}")
                return f"enum {name} {{ {name}_A = 0; {name}_B = -1; }} {self.field('optional', name)}"
            case 3 if self.is_proto2:
                return self.field("required", rng.choice(KEYS))
            case 3 | 4 | 5:
                return self.field(rng.choice(["repeated", "optional", "optional" if self.is_proto2 else ""]))
        return self.message(scope, depth - 1)

    def message(self, scope: str, depth: int, first: str | None = None) -> str:
        name = f"M{self.number()}"
        self.messages.append(f"{scope}.{name}")
        self.types += [f".{scope}.{name}"] * 2
        members = [self.field("optional", first)]
        members += [self.member(f"{scope}.{name}", depth) for _ in range(self.rng.randint(1, 5))]
        if self.nesting != "anywhere":
            members.sort(key=lambda it: it.startswith("message") == (self.nesting == "last"))
        return f"message {name} {{\n" + "\n".join(members) + "\n}"

    def file(self, imports: str, depth: int, first: str | None = None) -> str:
        messages = [self.message(self.package, depth, first) for _ in range(self.rng.randint(1, 2))]
        syntax = "proto2" if self.is_proto2 else "proto3"
        return f'syntax = "{syntax}";\npackage {self.package};\n{imports}' + "\n".join(messages) + "\n"


def scalar(rng: random.Random, field: Any) -> Any:
    match field.cpp_type:
        case field.CPPTYPE_BOOL:
            return rng.random() < 0.5
        case field.CPPTYPE_FLOAT:
            return rng.choice([*FLOATS, float("inf")])
        case field.CPPTYPE_DOUBLE:
            return double(rng)
        case field.CPPTYPE_ENUM:
            return rng.choice(field.enum_type.values).number
        case field.CPPTYPE_STRING:
            return rng.randbytes(rng.randrange(4)) if field.type == field.TYPE_BYTES else rng.choice(TEXTS)
    bits = 32 if field.cpp_type in (field.CPPTYPE_INT32, field.CPPTYPE_UINT32) else 64
    return integer(rng, bits, field.cpp_type in (field.CPPTYPE_INT32, field.CPPTYPE_INT64))


def fill(rng: random.Random, message: Any, depth: int) -> Any:
    message.SetInParent()
    if message.DESCRIPTOR.full_name in WELL_KNOWN[:2]:
        message.FromNanoseconds(integer(rng, 62))
        return message
    for field in message.DESCRIPTOR.fields:
        # An empty message does not show which numbering its producer used.
        is_needed = field.is_required or (depth == DEPTH and field.index == 0)
        if not is_needed and (depth == 0 or rng.random() < 0.25):
            continue
        target, nested = getattr(message, field.name), field.message_type
        for _ in range(rng.randint(1, 2) if field.is_repeated else 1):
            if nested and nested.GetOptions().map_entry:
                key, value = scalar(rng, nested.fields[0]), nested.fields[1]
                if value.message_type:
                    fill(rng, target[key], depth - 1)
                else:
                    target[key] = scalar(rng, value)
            elif nested:
                fill(rng, target.add() if field.is_repeated else target, depth - 1)
            elif field.is_repeated:
                target.append(scalar(rng, field))
            else:
                setattr(message, field.name, scalar(rng, field))
    return message


def generate(rng: random.Random, name: str, folder: Path, nesting: str) -> Case:
    """Also writes the descriptors to `NAME.binpb` in the folder."""
    shared = Generator(rng, f"{name}.shared", [], nesting)
    reference = (f"{name}/shared.proto", shared.file("", 1))
    root = Generator(rng, name, [*WELL_KNOWN, *(f".{it}" for it in shared.messages)], nesting)
    text = root.file(f'import "{reference[0]}";\n{IMPORTS}', 2, f".{shared.messages[0]}")
    case = Case(name, "PROTOBUF", text, reference, message=rng.choice(root.messages), nesting=nesting)
    module, descriptors = folder / name, folder / f"{name}.binpb"
    (module / name).mkdir(parents=True)
    (module / reference[0]).write_text(reference[1])
    (module / "root.proto").write_text(text)
    buf = Path(sys.executable).with_name("buf")
    subprocess.run(
        [buf, "build", "--exclude-source-info", "--as-file-descriptor-set", "-o", descriptors], cwd=module, check=True
    )
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(descriptors.read_bytes()).file:
        pool.Add(file)
    message_class = message_factory.GetMessageClass(pool.FindMessageTypeByName(case.message))
    for _ in range(RECORDS):
        value = fill(rng, message_class(), DEPTH)
        case.values.append((value, json_format.MessageToDict(value)))
    return case
