#!/bin/sh
# nextest runs each multi-process test through this script. The test gets its own temporary folder. If it fails or
# times out, the logs of its programs are kept in target/test-logs, and their last lines are printed.
TMPDIR=$(mktemp -d "${TMPDIR:-/tmp}/t.XXXXXX") || exit 1
DROVER_TEST_LOGS=$TMPDIR/logs
export TMPDIR DROVER_TEST_LOGS
mkdir "$DROVER_TEST_LOGS"

# nextest signals the whole process group, and this script must outlive the test.
trap : INT TERM
"$@"
status=$?

if [ "$status" -ne 0 ] && [ -n "$(ls "$DROVER_TEST_LOGS")" ]; then
  kept=${1%/*/build/*/out/*}/test-logs/$NEXTEST_BINARY_ID/$NEXTEST_TEST_NAME
  rm -rf "$kept" && mkdir -p "$kept" && cp "$DROVER_TEST_LOGS"/* "$kept"
  find "$kept" -type f ! -name '*kube-*' ! -name '*etcd*' ! -name '*kwok*' -exec tail -v -n 20 {} + | cut -c 1-400 >&2
  echo "complete logs: $kept" >&2
fi
rm -rf "$TMPDIR"
exit "$status"
