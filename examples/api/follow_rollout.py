"""Prints each change of a bundle's rollout until interrupted. Usage: follow_rollout.py BUNDLE"""

import itertools
import sys
import time

import grpc

from drover.status.v1.status_pb2 import Filter, WatchRequest
from drover.status.v1.types_pb2 import RESOURCE_KIND_ROLLOUT, RolloutState
from hub import replicas

request = WatchRequest(filter=Filter(bundles=[sys.argv[1]]), kinds=[RESOURCE_KIND_ROLLOUT])
for hub in itertools.cycle(replicas()):
    try:
        for message in hub.Watch(request):
            if message.resync:
                print("resync")  # A client that keeps a copy of the resources clears it here.
            for rollout in message.rollouts:
                state = RolloutState.Name(rollout.state)
                print(f"{rollout.commit[:8]} {state} {rollout.healthy_clusters}/{rollout.clusters} healthy")
            request.resume_token = message.resume_token
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.UNAVAILABLE:
            sys.exit(f"{error.code().name}: {error.details()}")
        print("replica unavailable; trying the next")
    time.sleep(1)
