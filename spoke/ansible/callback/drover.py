"""Reports a playbook run to drover-spoke, as one JSON object per line of standard output.

spoke/ansible/src/events.rs reads the events. The spoke masks secrets before it shortens text, so this plugin must
never cut a line: half a secret would not be recognized.
"""

from __future__ import annotations

import difflib
import json
import sys
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from ansible.plugins.callback import CallbackBase

if TYPE_CHECKING:
    from ansible.executor.stats import AggregateStats
    from ansible.executor.task_result import CallbackTaskResult
    from ansible.playbook.task import Task

DOCUMENTATION = """
name: drover
type: stdout
short_description: JSON events for drover-spoke
description: Reports tasks, changes, failures and the final counts of each host.
"""

HIDDEN = "the output is hidden by no_log"
# Keys by which a module says that it has no text to compare.
NOT_TEXT = ("src_binary", "dst_binary", "src_larger", "dst_larger")

Result = Mapping[str, Any]


def emit(event: str, **fields: object) -> None:
    # The first newline ends any partial line from another plugin.
    line = "\n" + json.dumps({"event": event, **fields}, ensure_ascii=False) + "\n"
    sys.stdout.flush()
    sys.stdout.buffer.write(line.encode("utf-8", "replace"))
    sys.stdout.buffer.flush()


def unpack(result: CallbackTaskResult) -> tuple[str, Task, Result]:
    # ansible-core 2.19 made these attributes public.
    host, task, data = (
        getattr(result, name if hasattr(result, name) else f"_{name}") for name in ("host", "task", "result")
    )
    return host.get_name(), task, data


def items(data: Result) -> list[Result]:
    """The results of a loop's items. Package modules use the same key for a list of strings."""
    results = data.get("results")
    return [item for item in results if isinstance(item, Mapping)] if isinstance(results, list) else []


def failure_message(data: Result) -> str:
    data = next((item for item in items(data) if item.get("failed") or item.get("unreachable")), data)
    if "censored" in data:
        return HIDDEN
    parts = [str(data[key]).strip() for key in ("msg", "stderr", "module_stderr") if data.get(key)]
    return ": ".join(parts).removeprefix("Task failed: ") or "no message"


def as_lines(value: object) -> list[str]:
    if isinstance(value, Mapping):
        return [f"{key}: {item}" for key, item in sorted(value.items(), key=lambda pair: str(pair[0]))]
    return [] if value is None else str(value).splitlines()


def hunks(diff: Result) -> Iterator[dict[str, str]]:
    path = str(diff.get("before_header") or "")
    if isinstance(diff.get("before"), Mapping):
        path = path or str(diff["before"].get("path") or "")
    if any(key in diff for key in NOT_TEXT):
        yield {"path": path, "before": "", "after": "(binary or large content differs)"}
    elif diff.get("prepared"):
        yield {"path": path, "before": "", "after": str(diff["prepared"])}
    else:
        before, after = as_lines(diff.get("before")), as_lines(diff.get("after"))
        for tag, start, end, new_start, new_end in difflib.SequenceMatcher(None, before, after).get_opcodes():
            if tag != "equal":
                yield {
                    "path": path,
                    "before": "\n".join(before[start:end]),
                    "after": "\n".join(after[new_start:new_end]),
                }


def differences(data: Result) -> Iterator[dict[str, str]]:
    for one in items(data) or [data]:
        diffs = one.get("diff") if one.get("changed") and "censored" not in one else None
        for diff in diffs if isinstance(diffs, list) else [diffs]:
            if isinstance(diff, Mapping):
                yield from hunks(diff)


class CallbackModule(CallbackBase):
    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "stdout"
    CALLBACK_NAME = "drover"

    def v2_playbook_on_task_start(self, task: Task, is_conditional: bool) -> None:
        emit("task", task=task.get_name())

    def v2_playbook_on_handler_task_start(self, task: Task) -> None:
        emit("task", task=task.get_name())

    def v2_runner_on_ok(self, result: CallbackTaskResult) -> None:
        host, task, data = unpack(result)
        if not data.get("changed"):
            return
        found = list(differences(data)) if task.diff else []
        for difference in found or [{}]:
            emit("changed", host=host, task=task.get_name(), **difference)

    def v2_runner_on_failed(self, result: CallbackTaskResult, ignore_errors: bool = False) -> None:
        host, task, data = unpack(result)
        if not ignore_errors:
            emit("failed", host=host, task=task.get_name(), message=failure_message(data))

    def v2_runner_on_unreachable(self, result: CallbackTaskResult) -> None:
        host, task, data = unpack(result)
        emit("failed", host=host, task=task.get_name(), message=failure_message(data))

    def v2_playbook_on_stats(self, stats: AggregateStats) -> None:
        for host in stats.processed:
            counts = stats.summarize(host)
            emit("host", host=host, **{key: counts[key] for key in ("changed", "failures", "unreachable")})
        emit("finished")
