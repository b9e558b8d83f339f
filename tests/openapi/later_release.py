"""Simulates the responses of a later release: every object has a new field, and every enum a new value.

As a script, writes examples of all named responses, and the table of their Go types.

Usage: later_release.py DOCUMENT EXAMPLES GO_FILE
"""

import contextlib
import json
import re
import sys
import threading
import urllib.request
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from node import WITHOUT_PROXY

Json = Any
NEW_FIELD = {"laterField": {"list": [1, "a"]}}
NEW_VALUE = "laterValue"
SCALARS = {"string": "a", "integer": 1, "number": 0.5, "boolean": True, None: "a"}


class LaterRelease:
    def __init__(self, document: Path) -> None:
        self.document = json.loads(document.read_text())

    def resolve(self, schema: Json) -> Json:
        """Follows a reference, and chooses the first of several alternatives."""
        if "$ref" in schema:
            return self.resolve(self.document["components"]["schemas"][schema["$ref"].split("/")[-1]])
        return self.resolve(schema["anyOf"][0]) if "anyOf" in schema else schema

    def extend(self, value: Json, schema: Json) -> Json:
        """Returns the value as a later release could send it."""
        schema = self.resolve(schema)
        if isinstance(value, str) and "enum" in schema:
            return NEW_VALUE
        if isinstance(value, list):
            return [self.extend(item, schema.get("items", {})) for item in value]
        if isinstance(value, dict) and "properties" in schema:
            return {name: self.extend(field, schema["properties"][name]) for name, field in value.items()} | NEW_FIELD
        return value

    def example(self, schema: Json, is_minimal: bool) -> Json:
        """Returns a value with all fields, or with only the required ones and null where it is allowed."""
        if is_minimal and {"type": "null"} in schema.get("anyOf", []):
            return None
        schema = self.resolve(schema)
        types = schema["type"] if isinstance(schema.get("type"), list) else [schema.get("type")]
        if is_minimal and "null" in types:
            return None
        if types[0] == "array":
            return [self.example(schema.get("items", {}), is_minimal)] * schema.get("minItems", 1)
        if types[0] == "object":
            fields = schema.get("properties", {})
            names = schema.get("required", []) if is_minimal else fields
            return {name: self.example(fields[name], is_minimal) for name in names}
        return schema["enum"][0] if "enum" in schema else SCALARS[types[0]]

    def examples(self) -> dict[str, list[Json]]:
        """Returns two examples of each named schema of a successful response."""
        operations = (operation for item in self.document["paths"].values() for operation in item.values())
        schemas = (success_schema(operation) for operation in operations)
        return {
            schema["$ref"].split("/")[-1]: [self.extend(self.example(schema, it), schema) for it in (False, True)]
            for schema in schemas
            if "$ref" in schema
        }

    @contextlib.contextmanager
    def proxy(self, node_url: str) -> Iterator[str]:
        """Serves the extended responses of a node, and yields the URL. Every request must succeed."""
        release = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                headers = {"Authorization": self.headers["Authorization"], "Content-Type": "application/json"}
                request = urllib.request.Request(node_url + self.path, body or None, headers, method=self.command)
                path = re.sub(r"/\d+\b", "/{id}", self.path.split("?")[0])
                schema = success_schema(release.document["paths"][path][self.command.lower()])
                with WITHOUT_PROXY.open(request) as response:
                    extended = json.dumps(release.extend(json.load(response), schema)).encode()
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(extended)))
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(extended)

            do_POST = do_GET

            def log_message(self, *_: Any) -> None:
                pass

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield f"http://127.0.0.1:{server.server_port}"
            finally:
                server.shutdown()


def success_schema(operation: Json) -> Json:
    return operation["responses"]["200"].get("content", {}).get("application/json", {}).get("schema", {})


def go_table(names: list[str]) -> str:
    rows = "".join(f'\t"{name}": &api.{name}{{}},\n' for name in names)
    header = 'package main\n\nimport api "github.com/GIT_USER_ID/GIT_REPO_ID"'
    return f'{header}\n\nvar models = map[string]any{{\n{rows}}}\n'


if __name__ == "__main__":
    document_path, examples_path, go_path = map(Path, sys.argv[1:])
    all_examples = LaterRelease(document_path).examples()
    assert len(all_examples) > 50, list(all_examples)
    examples_path.write_text(json.dumps(all_examples))
    go_path.write_text(go_table(list(all_examples)))
