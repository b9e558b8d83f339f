"""Validates the exchanges that tests/harness/exchange_log.rs recorded against the OpenAPI document.

Usage: validate.py DOCUMENT EXCHANGES

Every response must have a documented status, headers and body, without undocumented fields. Every
request that the server accepted must have documented parameters and a valid body.
"""

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

from jsonschema import Draft202012Validator
from jsonschema.exceptions import best_match

Json = dict[str, Any]

# The only statuses that may rely on an operation's `default` response.
UNEXPECTED_STATUSES = {408, 500}
# Every route accepts Nacos's credentials, and its other names for the namespace.
NACOS_PARAMETERS = {"accessToken", "username", "password", "namespaceId", "tenant"}
# The tests that send the same parameters to all routes, including those that ignore them.
SWEEPS = (
    "every_name_of_namespace_is_authorized_and_used",
    "every_native_read_is_marked_stale_without_quorum",
    "secrets_never_leak",
)


@dataclass(frozen=True)
class Exchange:
    """A line of the log. A body is None if it was too large to record."""

    test: str
    method: str
    target: str
    request: str | None
    status: int
    headers: dict[str, str]
    response: str | None


def close(value: Json) -> Json:
    """Makes undocumented fields an error. The document allows them, because later releases add fields."""
    return {"additionalProperties": False, **value} if "properties" in value else value


def without_duplicates(pairs: list[tuple[str, Any]]) -> Json:
    if len(dict(pairs)) < len(pairs):
        raise ValueError(f"a field is repeated in {[name for name, _ in pairs]}")
    return dict(pairs)


class Document:
    def __init__(self, path: Path) -> None:
        root = json.loads(path.read_text(), object_hook=close)
        self.components: Json = root["components"]
        self.validator = Draft202012Validator(root)
        self.operations: dict[re.Pattern[str], Json] = {
            re.compile(f"{method.upper()} {re.sub('{.*?}', '[^/]+', path)}/?"): operation
            for path, methods in root["paths"].items()
            for method, operation in methods.items()
        }

    def find(self, exchange: Exchange) -> Json | None:
        line = f"{exchange.method} {urlsplit(exchange.target).path}"
        return next((operation for pattern, operation in self.operations.items() if pattern.fullmatch(line)), None)

    def resolve(self, item: Json) -> Json:
        if "$ref" not in item:
            return item
        section, name = item["$ref"].split("/")[2:]
        return self.components[section][name]

    def body_errors(self, content: Json, text: str) -> Iterator[str]:
        try:
            body = json.loads(text, object_pairs_hook=without_duplicates)
        except ValueError as error:
            yield f"invalid JSON: {error}"
            return
        validator = self.validator.evolve(schema=content["application/json"]["schema"])
        if mismatch := best_match(validator.iter_errors(body)):
            yield f"{mismatch.json_path}: {mismatch.message[:200]}"

    def response_errors(self, operation: Json, exchange: Exchange) -> Iterator[str]:
        responses = operation["responses"]
        if str(exchange.status) not in responses and exchange.status not in UNEXPECTED_STATUSES:
            yield "undocumented status"
            return
        response = self.resolve(responses.get(str(exchange.status), responses["default"]))
        headers = {name.lower(): self.resolve(header) for name, header in response["headers"].items()}
        for name, header in headers.items():
            if header["required"] and name not in exchange.headers:
                yield f"missing header {name}"
        for name in exchange.headers.keys() - headers.keys():
            if exchange.status < 400 and name.startswith("quorate-"):
                yield f"undocumented header {name}"
        media_type = exchange.headers.get("content-type", "").partition(";")[0]
        if media_type not in response["content"]:
            yield f"undocumented media type {media_type}"
        elif media_type == "application/json" and exchange.response is not None:
            yield from self.body_errors(response["content"], exchange.response)

    def request_errors(self, operation: Json, exchange: Exchange) -> Iterator[str]:
        parameters = [it for it in map(self.resolve, operation.get("parameters", [])) if it["in"] == "query"]
        sent = parse_qs(urlsplit(exchange.target).query, keep_blank_values=True).keys()
        for name in {it["name"] for it in parameters if it.get("required")} - sent:
            yield f"accepted without the required parameter {name}"
        if not exchange.test.endswith(SWEEPS):
            for name in sent - {it["name"] for it in parameters} - NACOS_PARAMETERS:
                yield f"accepted the undocumented parameter {name}"
        body = operation.get("requestBody")
        is_json = body and "application/json" in body["content"]
        if is_json and exchange.request is not None and (body["required"] or exchange.request not in ("", "null")):
            yield from (f"accepted the body {it}" for it in self.body_errors(body["content"], exchange.request))


def main(document_path: Path, log_path: Path) -> int:
    document = Document(document_path)
    succeeded: set[str] = set()
    failed: set[str] = set()
    findings: dict[str, Exchange] = {}
    count = 0
    with log_path.open() as log:
        for line in log:
            exchange = Exchange(**json.loads(line))
            operation = document.find(exchange)
            if operation is None:
                if exchange.status < 400 and exchange.method not in ("HEAD", "OPTIONS"):
                    findings[f"{exchange.method} {exchange.target}: undocumented operation"] = exchange
                continue
            count += 1
            name = operation["operationId"]
            errors = list(document.response_errors(operation, exchange))
            if exchange.status < 400:
                succeeded.add(name)
                errors += document.request_errors(operation, exchange)
            else:
                failed.add(name)
            for error in errors:
                findings.setdefault(f"{name} {exchange.status}: {error}", exchange)
    for finding, exchange in sorted(findings.items()):
        print(f"error: {finding} (test {exchange.test})")
    names = {operation["operationId"] for operation in document.operations.values()}
    print(f"checked {count} responses of {len(succeeded | failed)} of {len(names)} operations")
    for outcome, covered in (("a success", succeeded), ("an error", failed)):
        print(f"{len(covered)} with {outcome}; without: {', '.join(sorted(names - covered)) or 'none'}")
    return 1 if findings or not succeeded else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2])))
