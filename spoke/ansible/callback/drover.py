"""Reports a playbook run to drover-spoke, as one JSON object per line of standard output.

spoke/ansible/src/events.rs reads the events. The spoke masks secrets before it shortens text, so this plugin must
never cut a line: half a secret would not be recognized.
"""

from __future__ import annotations

import difflib
import json
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ansible import context
from ansible.playbook.handler import Handler
from ansible.plugins.callback import CallbackBase

# PYTHONPATH would also reach the playbook's own commands.
sys.path.append(str(Path(__file__).parent.with_name("python")))

from drover_coverage import Coverage
from drover_handlers import Journal, written_name
from drover_omit import exclude_hosts, skip_hosts

if TYPE_CHECKING:
    from ansible.executor.stats import AggregateStats
    from ansible.executor.task_result import CallbackTaskResult
    from ansible.inventory.host import Host
    from ansible.playbook import Playbook
    from ansible.playbook.play import Play
    from ansible.playbook.task import Task

DOCUMENTATION = """
name: drover
type: stdout
short_description: JSON events for drover-spoke
description: Reports tasks, changes, failures and the final counts of each host.
"""

HIDDEN = "the output is hidden by no_log"
OWED = "(an earlier run notified this handler, and it has not succeeded since)"
# Keys by which a module says that it has no text to compare.
NOT_TEXT = ("src_binary", "dst_binary", "src_larger", "dst_larger")
STATUS_KEYS = ("changed", "failed")

Result = Mapping[str, Any]


def emit(event: str, **fields: object) -> None:
    # The first newline ends any partial line from another plugin.
    line = "\n" + json.dumps({"event": event, **fields}, ensure_ascii=False) + "\n"
    sys.stdout.flush()
    sys.stdout.buffer.write(line.encode("utf-8", "replace"))
    sys.stdout.buffer.flush()


@contextmanager
def required() -> Iterator[None]:
    """Ends the run on an error. Ansible would only warn, and go on to change hosts that it should leave alone."""
    try:
        yield
    except Exception as error:
        sys.exit(f"ERROR: Drover's callback plugin cannot prepare the run: {error}")


def unpack(result: CallbackTaskResult) -> tuple[Host, Task, Result]:
    # ansible-core 2.19 made these attributes public.
    host, task, data = (
        getattr(result, name if hasattr(result, name) else f"_{name}") for name in ("host", "task", "result")
    )
    return host, task, data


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


def shown_text(task: Task, data: Result, *, is_failure: bool) -> str:
    """Like Ansible without -v, shows only the text of failures and of `debug`."""
    if not is_failure and str(task.action).rpartition(".")[2] != "debug":
        return ""
    if "censored" in data:
        return HIDDEN
    if is_failure:
        return f"{failure_message(data)}\n{data.get('stdout') or ''}".strip()
    if items(data):
        return "\n".join(shown_text(task, item, is_failure=False) for item in items(data) if not item.get("skipped"))
    own = {key: value for key, value in data.items() if not str(key).startswith("_") and key not in STATUS_KEYS}
    value = own.get("msg", own)
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, skipkeys=True, default=str)


def show(status: str, result: CallbackTaskResult, *, is_failure: bool = False) -> None:
    host, task, data = unpack(result)
    text = "" if status == "skipping" else shown_text(task, data, is_failure=is_failure)
    emit("output", heading=f"{status}: [{host.name}]", text=text)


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

    def v2_playbook_on_start(self, playbook: Playbook) -> None:
        # The variable is removed so that an ansible-playbook that a task starts does not get these options.
        path = os.environ.pop("DROVER_PLUGIN_OPTIONS", "")
        options = json.loads(Path(path).read_bytes()) if path else {}
        self.tmp = Path(path).parent
        self.skipped: list[str] = options.get("skipped", [])
        self.is_check = bool(context.CLIARGS["check"])
        self.owed_counts: dict[str, int] = {}
        with required():
            # The spoke's own inventory can have vault content too, which the bundle's files do not show.
            self.uses_vault = bool(options.get("uses_vault") or playbook.get_loader()._vault.secrets)
            if self.uses_vault:
                emit("vault")
            plays = playbook.get_plays()
            self.journal = Journal(options.get("handlers"), is_read_only=self.is_check)
            self.coverage = Coverage(plays)
            exclude_hosts(plays, options.get("excluded", []))

    def v2_playbook_on_play_start(self, play: Play) -> None:
        self.play = play
        with required():
            self.coverage.on_batch(play)
            skip_hosts(play, self.skipped, self.tmp)

    def v2_playbook_on_no_hosts_remaining(self) -> None:
        self.coverage.on_halt()

    def name_of(self, task: Task) -> str:
        return written_name(task) if self.uses_vault else str(task.get_name())

    def v2_playbook_on_task_start(self, task: Task, is_conditional: bool) -> None:
        emit("task", task=self.name_of(task))

    def v2_playbook_on_handler_task_start(self, task: Task) -> None:
        emit("task", task=self.name_of(task))

    def v2_runner_on_start(self, host: Host, task: Task) -> None:
        if isinstance(task, Handler):
            self.journal.on_handler_started(host.get_name(), task)

    def v2_runner_item_on_ok(self, result: CallbackTaskResult) -> None:
        host, task, data = unpack(result)
        if data.get("changed"):
            self.journal.on_changed(self.play, host.name, task)

    def v2_runner_on_ok(self, result: CallbackTaskResult) -> None:
        host, task, data = unpack(result)
        self.coverage.on_result(host.name, task)
        self.on_passed(host, task, is_skipped=False)
        show("changed" if data.get("changed") else "ok", result)
        if not data.get("changed"):
            return
        self.journal.on_changed(self.play, host.name, task)
        # Unrelated tasks share a handler, so a check that listed it would take their drift for the same.
        if isinstance(task, Handler) and not context.CLIARGS["diff"]:
            return
        found = list(differences(data)) if task.diff and not self.uses_vault else []
        for difference in found or [{}]:
            emit("changed", host=host.name, task=self.name_of(task), **difference)

    def v2_runner_on_skipped(self, result: CallbackTaskResult) -> None:
        host, task, _ = unpack(result)
        self.on_passed(host, task, is_skipped=True)
        show("skipping", result)

    def on_passed(self, host: Host, task: Task, *, is_skipped: bool) -> None:
        if isinstance(task, Handler):
            self.journal.on_handler_passed(host.name, task)
            return
        for handler in self.journal.take_owed(self.play, host.name, task, is_skipped=is_skipped):
            if self.is_check:
                self.owed_counts[host.name] = self.owed_counts.get(host.name, 0) + 1
                emit("changed", host=host.name, task=written_name(handler), after=OWED)
            else:
                handler.notify_host(host)

    def v2_runner_on_failed(self, result: CallbackTaskResult, ignore_errors: bool = False) -> None:
        host, task, data = unpack(result)
        self.coverage.on_result(host.name, task)
        show("failed (ignored)" if ignore_errors else "failed", result, is_failure=True)
        if ignore_errors:
            self.on_passed(host, task, is_skipped=False)
            return
        emit("failed", host=host.name, task=self.name_of(task), message=failure_message(data))
        self.coverage.on_failure(host.name, task)
        if isinstance(task, Handler):
            self.journal.on_handler_failed(host.name, task)

    def v2_runner_on_unreachable(self, result: CallbackTaskResult) -> None:
        host, task, data = unpack(result)
        emit("failed", host=host.name, task=self.name_of(task), message=failure_message(data))
        self.coverage.on_unreachable(host.name, task)
        show("unreachable", result, is_failure=True)

    def v2_playbook_on_stats(self, stats: AggregateStats) -> None:
        failed = {host for host in stats.processed if stats.failures.get(host) or stats.dark.get(host)}
        unfinished, unreached = self.coverage.unfinished(failed), self.coverage.unreached()
        self.journal.forget(set(stats.processed) - failed - unfinished - unreached - set(self.skipped))
        for host in sorted(set(stats.processed) | unfinished):
            counts = stats.summarize(host)
            recap = " ".join(f"{name}={count}" for name, count in counts.items())
            emit("output", heading=f"RECAP [{host}] {recap}", text="")
            emit(
                "host",
                host=host,
                changed=counts["changed"] + self.owed_counts.get(host, 0),
                failures=counts["failures"],
                unreachable=counts["unreachable"],
                is_unfinished=host in unfinished,
                is_unreached=host in unreached,
            )
        emit("finished")
