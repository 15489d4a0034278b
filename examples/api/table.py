"""Keeps a copy of the fleet's status from Watch, and prints each changed row until interrupted."""

import itertools
import time
from collections.abc import Iterator

import grpc

from drover.status.v1 import types_pb2 as types
from drover.status.v1.stages_pb2 import Stage
from drover.status.v1.status_pb2 import WatchRequest, WatchResponse
from hub import replicas

Row = types.Cluster | types.BundleDeployment | types.Rollout | types.Source | Stage
# By kind, cluster, and bundle or source.
Table = dict[tuple[int, str, str], Row]


def rows(message: WatchResponse) -> Table:
    """Returns the added and changed rows of a message."""
    return {
        **{(types.RESOURCE_KIND_CLUSTER, row.name, ""): row for row in message.clusters},
        **{(types.RESOURCE_KIND_BUNDLE_DEPLOYMENT, row.cluster, row.bundle): row for row in message.deployments},
        **{(types.RESOURCE_KIND_ROLLOUT, "", row.bundle): row for row in message.rollouts},
        **{(types.RESOURCE_KIND_SOURCE, "", row.name): row for row in message.sources},
        **{(types.RESOURCE_KIND_STAGE, "", row.bundle): row for row in message.stages},
    }


def tables() -> Iterator[Table]:
    """Yields the whole table after each message, and moves to the next replica when one fails."""
    request = WatchRequest(kinds=types.ResourceKind.keys()[1:])
    table: Table = {}
    for hub in itertools.cycle(replicas()):
        try:
            for message in hub.Watch(request):
                table = ({} if message.resync else table) | rows(message)
                for name in message.removed:
                    table.pop((name.kind, name.cluster, name.bundle or name.source), None)
                if message.resume_token:  # Empty until the snapshot is complete.
                    yield table
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
        time.sleep(0.2)


if __name__ == "__main__":
    shown: Table = {}
    for current in tables():
        for key, row in current.items():
            if row != shown.get(key) and not isinstance(row, types.Source | Stage):
                print(*key[1:], types.Severity.Name(row.assessment.severity), row.assessment.headline.cause)
        shown = current
