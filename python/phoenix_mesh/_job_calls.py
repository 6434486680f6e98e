"""The operations on replicated jobs. Any gateway can answer for any job, so each is repeated during an outage."""

import contextlib
import logging
import math
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from . import _fields_set
from ._call import ANSWER_SECONDS, GRACE_SECONDS, Call, Request, Session, parse
from ._data import from_plain
from ._drivers import Emit, Operation
from ._events import STREAM_SILENCE_SECONDS, Event, EventParser
from ._http import Duration, SubmitOptions, check_options, query_of, segment
from .errors import MeshError, error_of
from .records import JobRecord, JobUpdate, NotifyStatus, ProgressUpdate, StateUpdate, record_of

# Below the idle timeouts of common proxies.
POLL_SECONDS = 20.0

# Only a CloudEvent has extensions. These are the attributes of a plain call, and the query overrides the id and type.
_AS_EVENT = {"ce-specversion": "1.0", "ce-id": "-", "ce-source": "/http", "ce-type": "phoenix.agent.message.send"}

_log = logging.getLogger("phoenix_mesh")


def submit(session: Session, agent: str, data: object, options: Mapping[str, Any]) -> Operation[tuple[str, bool]]:
    """Returns the job's id, and whether the job existed."""
    check_options("submit", options, SubmitOptions)
    is_generated = options.get("id") is None
    job = JobCalls(session, agent, str(uuid.uuid4()) if is_generated else options["id"])
    call = job.call("Submitting", options.get("timeout"))

    def request(rerun: bool | None) -> Request:
        query = query_of({**options, "id": job.id, "timeout": None, "rerun": rerun})
        made = Request("POST", f"/replicated/jobs/{segment(agent)}?{query}", data)
        if unset := _fields_set.describe(data, made.plain):
            made.headers |= _AS_EVENT | {f"ce-{_fields_set.EXTENSION}": unset}
        return made

    receipt = None
    if options.get("rerun"):
        try:
            _, receipt = yield from job.restart(call, request(True))
        except MeshError as error:
            if error.code != "ERR_NO_JOB":
                raise
    if receipt is None:
        _, receipt = yield from call.ask(request(None))
    return receipt["id"], receipt["status"] == "duplicate" and not (is_generated and receipt["id"] == job.id)


@dataclass
class JobCalls:
    session: Session
    agent: str
    id: str

    def __post_init__(self) -> None:
        self._path = f"/replicated/jobs/{segment(self.agent, 'The agent')}/{segment(self.id, 'The id of a job')}"

    def call(self, verb: str, timeout: Duration | None) -> Call:
        return Call(self.session, f'{verb} job "{self.id}" of agent "{self.agent}"', timeout)

    def get(self, data: bool, steps: bool, timeout: Duration | None) -> Operation[JobRecord]:
        return self._record(self.call("Reading", timeout), query_of({"data": data, "steps": steps}))

    def _record(self, call: Call, query: str = "") -> Operation[JobRecord]:
        _, raw = yield from call.ask(Request("GET", f"{self._path}?{query}"))
        return record_of(raw)

    def result(self, returns: Any, timeout: Duration | None) -> Operation[Any]:
        call = self.call("Waiting for", timeout)

        def poll() -> Operation[tuple[int, Any]]:
            wait = min(POLL_SECONDS, call.left)
            headers = {"prefer": f"wait={wait:.3f}"}
            return call.fetch(Request("GET", f"{self._path}/result", None, headers, wait + ANSWER_SECONDS))

        has_checked = False
        while True:
            status, value = yield from call.repeat(poll)
            if status == 200:
                return from_plain(value, returns or Any, "result")
            if call.left == 0:
                raise call.timed_out(f"The job is {value['state']}, and continues.")
            if value["state"] == "waiting" and not has_checked:
                has_checked = True
                yield from self._warn_of_waiting(call)

    def _warn_of_waiting(self, call: Call) -> Operation[None]:
        """A job for a misspelt agent or type would wait for days without a sign."""
        with contextlib.suppress(MeshError):
            _, listing = yield from call.fetch(Request("GET", "/agents"))
            is_hosted = self.agent in listing["agents"]
            why = "its workers are busy, or none handles its type" if is_hosted else "no worker hosts that agent"
            _log.warning('Job "%s" of agent "%s" is waiting, because %s.', self.id, self.agent, why)

    def watch(self, after: int, timeout: Duration | None) -> Operation[None]:
        if type(after) is not int or after < 0:
            raise MeshError("ERR_CONFIG", f"`after` must be the sequence of an update, but is {after!r}.")
        call = self.call("Watching", timeout)
        cursor = _Cursor(after)
        while not cursor.is_finished:
            yield from call.repeat(lambda: self._follow(call, cursor))
            if call.left == 0 and not cursor.is_finished:
                raise call.timed_out("The job continues.")

    def _follow(self, call: Call, cursor: "_Cursor") -> Operation[None]:
        """Reads one response. Its read timeout is fixed, so it ends early if that would pass the call's timeout."""
        silence = min(STREAM_SILENCE_SECONDS, max(call.left / 2, GRACE_SECONDS))
        # Without `accept`, a gateway answers with the status of an outage, and not with an empty stream.
        headers = {"last-event-id": str(cursor.sequence)}
        yield from call.open(Request("GET", f"{self._path}/events", None, headers, silence))
        parser, cursor.is_resumed = EventParser(), True
        try:
            while (chunk := (yield from call.read())) is not None:
                for event in parser.push(chunk):
                    if update := cursor.advance(event):
                        yield Emit(update)
                    if cursor.is_finished:
                        return
                call.note_success()
                if call.left == 0 or call.left + GRACE_SECONDS < silence:
                    return
        except TimeoutError:
            return
        raise call.broken("the stream has closed")

    def notify(self, name: str, data: object, id: str | None, timeout: Duration | None) -> Operation[NotifyStatus]:
        query = query_of({"id": str(uuid.uuid4()) if id is None else id})
        request = Request("POST", f"{self._path}/notify/{segment(name, 'The name of a notification')}?{query}", data)
        _fields_set.warn_of_unset(data, request.plain)
        _, receipt = yield from self.call("Notifying", timeout).ask(request)
        status: NotifyStatus = receipt["status"]
        return "stored" if status == "duplicate" and id is None else status

    def cancel(self, timeout: Duration | None) -> Operation[bool]:
        call = self.call("Cancelling", timeout)
        try:
            yield from call.ask(Request("POST", f"{self._path}/cancel"))
            return True
        except MeshError as error:
            if error.code != "ERR_CONFLICT":
                raise
        if not call.is_uncertain:
            return False
        job = yield from self._record(call)
        return "cancelled" in (job.state, job.raw.get("undo", {}).get("outcome"))

    def retry(
        self, discard_steps: bool, budget: Mapping[str, float] | None, timeout: Duration | None
    ) -> Operation[bool]:
        request = Request("POST", f"{self._path}/retry?{query_of({'discard_steps': discard_steps, 'budget': budget})}")
        try:
            has_restarted, _ = yield from self.restart(self.call("Retrying", timeout), request)
            return has_restarted
        except MeshError as error:
            if error.code != "ERR_CONFLICT":
                raise
            return False

    def restart(self, call: Call, request: Request) -> Operation[tuple[bool, Any]]:
        """Sends a request that queues a failed or cancelled job again. Returns whether it did so, and any answer.

        The job may fail again at once, so the request is repeated only if the record shows that it had no effect.
        """
        before = yield from self._record(call)
        if before.state not in ("failed", "cancelled"):
            return False, None
        while True:
            try:
                _, answer = yield from call.ask(request, is_safe=False)
                return True, answer
            except MeshError as error:
                yield from call.outlast(error)
            # This call has its own count of failures, because a record does not end the other call's outage.
            now = yield from self._record(self.call("Reading", None if call.left == math.inf else call.left))
            if (now.state, now.attempts, now.finished_at) != (before.state, before.attempts, before.finished_at):
                return True, None


@dataclass
class _Cursor:
    """A position in a job's events. Each response begins with the job's state, which may have been seen."""

    sequence: int
    is_finished: bool = False
    is_resumed: bool = False
    state: object = None

    def advance(self, event: Event) -> JobUpdate | None:
        if event.name not in ("progress", "state", "error"):
            return None
        value = from_plain(parse(event.data), Any)
        if event.name == "error":
            raise error_of(value["status"], value)
        self.sequence, skipped = int(event.id.removesuffix(".final")), value.pop("skipped", 0)
        if event.name == "progress":
            return ProgressUpdate(value["progress"], self.sequence, value["attempt"], value.get("step"), skipped)
        job = record_of(value)
        state = (job.state, job.attempts, job.due_at, job.waiting_for, job.raw.get("undo"))
        is_repeat = self.is_resumed and state == self.state and not skipped
        self.state, self.is_resumed, self.is_finished = state, False, job.is_finished
        return None if is_repeat else StateUpdate(job.state, job, self.sequence, skipped)
