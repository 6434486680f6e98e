"""The operations on all of a mesh's jobs: lists, schedules and limits."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any, Literal, Protocol, TypedDict, get_args

from ._call import Call, Request, Session
from ._data import to_plain
from ._drivers import Emit, Operation
from ._http import Duration, JobOptions, check_options, milliseconds, query_of, segment
from .errors import MeshError
from .records import JobCounts, JobLimit, JobState, ScheduleRecord, build, camel_case, record_of

_SCHEDULE_DURATIONS = ("ttl", "retry_delay", "max_retry_delay", "retry_for")


class _NamedJob(Protocol):
    @property
    def agent(self) -> str: ...

    @property
    def id(self) -> str: ...


class ListOptions(TypedDict, total=False):
    agent: str | None
    type: str | None
    state: JobState | None
    error_code: str | None
    id_prefix: str | None
    tenant: str | None
    waiting_for: str | None
    """The name of a notification or a sleep, or "*" for any wait."""
    parent: _NamedJob | None
    """The handle or record of the job whose children to list."""
    since: datetime | timedelta | None
    """A time or an age. It is compared with the end of a finished job, and with the submission of any other."""
    until: datetime | timedelta | None
    after: str | None
    """The `cursor` of a listed job."""
    timeout: Duration | None
    """Applies to each page of jobs."""


class _Recurrence(TypedDict):
    cron: str
    """Five fields, or six if the first is the second."""
    agent: str


class ScheduleOptions(_Recurrence, JobOptions, total=False):
    timezone: str | None
    """An IANA time zone. The default is UTC."""
    overlap: Literal["skip", "allow"] | None
    """Whether a tick submits its job while the previous one is unfinished. The default is "skip"."""
    data: object
    timeout: Duration | None
    """How long to wait for the schedule to be stored."""


class LimitSelector(TypedDict, total=False):
    agent: str | None
    type: str | None
    tenant: str | None
    """One tenant, or "*" to give each tenant a limit of its own."""
    resource: str | None
    """A name in the `uses` of steps, such as "tokens"."""
    timeout: Duration | None
    """How long to wait for the change to be stored."""


class LimitOptions(LimitSelector, total=False):
    concurrency: int | None
    """The most jobs that run at a time, in the whole pool."""
    rate: float | None
    """The most jobs that start, or the most of the resource that is used, in any period of `per`."""
    per: Duration | None
    """The default is one second."""
    weight: float | None
    """A named tenant's share of the starts. Other tenants have 1."""


def list_jobs(session: Session, options: Mapping[str, Any]) -> Operation[None]:
    check_options("list", options, ListOptions)
    query = {**options, "parent": None, "timeout": None}
    if (state := options.get("state")) not in (None, *get_args(JobState)):
        advice = "For several states, list each in turn."
        raise MeshError("ERR_CONFIG", f"`state` must be one of {get_args(JobState)}, but is {state!r}. {advice}")
    if (parent := options.get("parent")) is not None:
        if not (hasattr(parent, "agent") and hasattr(parent, "id")):
            raise MeshError("ERR_CONFIG", f"`parent` must be the handle or record of a job, but is {parent!r}.")
        query.update(parent_agent=parent.agent, parent_id=parent.id)
    for name in ("since", "until"):
        if isinstance(moment := options.get(name), timedelta):
            query[name] = f"{milliseconds(moment, f'`{name}`')}ms"
        elif not isinstance(moment, datetime | None):
            raise MeshError("ERR_CONFIG", f"`{name}` must be a datetime, or a timedelta as an age, but is {moment!r}.")
    return _pages(Call(session, "Listing jobs", options.get("timeout")), query_of(query))


def _pages(call: Call, query: str) -> Operation[None]:
    while True:
        call.restart()
        _, page = yield from call.ask(Request("GET", f"/replicated/jobs?{query}"))
        for raw in page["jobs"]:
            yield Emit(record_of(raw))
        if not page.get("next"):
            return
        # The path may have a proxy's prefix, which the client's URL has already.
        query = page["next"].partition("?")[2]


def _all(session: Session, collection: str, timeout: Duration | None) -> Operation[Any]:
    call = Call(session, f"Reading the {collection}", timeout)
    _, answer = yield from call.ask(Request("GET", f"/replicated/{collection}"))
    return answer[collection]


def counts(session: Session, timeout: Duration | None) -> Operation[list[JobCounts]]:
    return [build(JobCounts, raw) for raw in (yield from _all(session, "counts", timeout))]


def schedules(session: Session, timeout: Duration | None) -> Operation[list[ScheduleRecord]]:
    return [build(ScheduleRecord, raw) for raw in (yield from _all(session, "schedules", timeout))]


def _path_of(name: str) -> str:
    return f"/replicated/schedules/{segment(name, 'The name of a schedule')}"


def schedule(session: Session, name: str, options: Mapping[str, Any]) -> Operation[ScheduleRecord]:
    check_options("schedule", options, ScheduleOptions)
    if options.get("cron") is None or options.get("agent") is None:
        raise MeshError("ERR_CONFIG", "`schedule()` needs `cron` and `agent`.")
    if isinstance(options.get("data"), bytes | bytearray | memoryview):
        raise MeshError("ERR_UNREPRESENTABLE", "The data of a schedule must be JSON, but is bytes. Use base64 text.")
    definition = {
        camel_case(key): milliseconds(value, f"`{key}`") if key in _SCHEDULE_DURATIONS else to_plain(value, key)
        for key, value in options.items()
        if value is not None and key != "timeout"
    }
    call = Call(session, f'Declaring schedule "{name}"', options.get("timeout"))
    _, raw = yield from call.ask(Request("PUT", _path_of(name), definition))
    return build(ScheduleRecord, raw)


def get_schedule(session: Session, name: str, timeout: Duration | None) -> Operation[ScheduleRecord]:
    call = Call(session, f'Reading schedule "{name}"', timeout)
    _, raw = yield from call.ask(Request("GET", f"{_path_of(name)}?data=true"))
    return build(ScheduleRecord, raw)


def run_schedule(session: Session, name: str, timeout: Duration | None) -> Operation[tuple[str, str]]:
    """Returns the job's agent and id. The gateway chooses the id, so a repeat could submit a second job."""
    call = Call(session, f'Running schedule "{name}"', timeout)
    _, receipt = yield from call.ask(Request("POST", f"{_path_of(name)}/run"), is_safe=False)
    return receipt["agent"], receipt["id"]


def unschedule(session: Session, name: str, timeout: Duration | None) -> Operation[bool]:
    call = Call(session, f'Deleting schedule "{name}"', timeout)
    try:
        yield from call.ask(Request("DELETE", _path_of(name)))
        return True
    except MeshError as error:
        if error.code != "ERR_NO_JOB":
            raise
        return call.is_uncertain


def limits(session: Session, timeout: Duration | None) -> Operation[list[JobLimit]]:
    found = yield from _all(session, "limits", timeout)
    return [build(JobLimit, raw, per=raw["per"] / 1000 if "per" in raw else None) for raw in found]


def limit(session: Session, options: Mapping[str, Any]) -> Operation[bool]:
    check_options("limit", options, LimitOptions)
    per = None if options.get("per") is None else milliseconds(options["per"], "`per`")
    return _change_limit(Call(session, "Setting a limit", options.get("timeout")), "PUT", {**options, "per": per})


def unlimit(session: Session, selector: Mapping[str, Any]) -> Operation[bool]:
    check_options("unlimit", selector, LimitSelector)
    return _change_limit(Call(session, "Removing a limit", selector.get("timeout")), "DELETE", selector)


def _change_limit(call: Call, method: str, options: Mapping[str, Any]) -> Operation[bool]:
    _, answer = yield from call.ask(Request(method, f"/replicated/limits?{query_of({**options, 'timeout': None})}"))
    return bool(answer["changed"]) or call.is_uncertain
