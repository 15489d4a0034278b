"""Prints the number of unhealthy clusters per region."""

from drover.status.v1.status_pb2 import GetSummaryRequest
from hub import replicas

hub = replicas()[0]
request = GetSummaryRequest(by_label="region")
while True:
    page = hub.GetSummary(request, timeout=30)
    for group in page.groups:
        print(f"{group.name or '(none)'}: {group.counts.unhealthy_clusters} of {group.counts.clusters} unhealthy")
    if not page.next_page_token:
        break
    request.page_token = page.next_page_token
