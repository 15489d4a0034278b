"""Connects to the hub with an operator's context file."""

import json
import os
from pathlib import Path

import grpc

from drover.status.v1.status_pb2_grpc import StatusServiceStub


def replicas() -> list[StatusServiceStub]:
    """Returns a client for each address in the context."""
    path = os.environ.get("DROVER_CONTEXT", "~/.config/drover/context.json")
    context = json.loads(Path(path).expanduser().read_text())
    tls = grpc.ssl_channel_credentials(*(context[part].encode() for part in ("ca", "key", "certificate")))
    return [StatusServiceStub(grpc.secure_channel(address, tls)) for address in context["addresses"]]
