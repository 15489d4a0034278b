#!/bin/sh
# An Ansible inventory script. It needs $DROVER_CONTEXT and $DROVER_API_TOKEN; see docs/guides/inventory.md.
exec drover inventory "$@"
