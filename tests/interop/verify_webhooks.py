"""Verifies recorded webhook requests with the Standard Webhooks reference library.

Usage: verify_webhooks.py FILE. The file is JSON: {"secret": ..., "requests": [{"headers", "body"}]}.
Prints the number of requests that were verified.
"""

import json
import sys

from standardwebhooks.webhooks import Webhook, WebhookVerificationError


def is_valid(webhook: Webhook, body: str, headers: dict[str, str]) -> bool:
    try:
        webhook.verify(body, headers)
    except WebhookVerificationError:
        return False
    return True


def main() -> None:
    with open(sys.argv[1], encoding="utf-8") as file:
        recorded = json.load(file)
    webhook = Webhook(recorded["secret"])
    for request in recorded["requests"]:
        body, headers = request["body"], request["headers"]
        if not is_valid(webhook, body, headers):
            sys.exit(f"invalid signature: {request}")
        if is_valid(webhook, body + " ", headers):
            sys.exit(f"a changed body was accepted: {request}")
    print(len(recorded["requests"]))


if __name__ == "__main__":
    main()
