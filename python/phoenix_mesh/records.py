"""What a client reads about jobs, schedules, limits, agents and publications."""

import functools
import re
from dataclasses import dataclass, field, fields
from datetime import datetime, timezone
from typing import Any, Generic, Literal, TypeAlias, TypeVar

from ._data import from_plain

T = TypeVar("T")

JobState: TypeAlias = Literal["scheduled", "waiting", "running", "succeeded", "failed", "cancelled"]
NotifyStatus: TypeAlias = Literal["stored", "duplicate", "finished"]


@dataclass(frozen=True)
class JobRecord:
    """A job at one moment."""

    agent: str
    id: str
    type: str
    state: JobState
    attempts: int
    submitted_at: datetime
    due_at: datetime | None
    finished_at: datetime | None
    data: Any
    """Only from `get(data=True)`."""
    progress: Any
    """The latest progress."""
    result: Any
    error: dict[str, Any] | None
    """The `name`, `code` and `message` of the latest error."""
    waiting_for: dict[str, Any] | None
    """The names of the `notifications` and `sleeps` that the job waits for."""
    usage: dict[str, float]
    steps: list[dict[str, Any]]
    """Only from `get(steps=True)`."""
    raw: dict[str, Any] = field(repr=False)
    """The whole record as the gateway sent it, with members such as `history`, `tenant` and `undo`."""
    unread: list[dict[str, Any]] = field(default_factory=list)
    """The `id`, `name` and `data` of the notifications that no wait has taken. Only from `get(steps=True)`."""
    cursor: str | None = None
    """Only from `jobs.list()`, which continues behind this job with `after=cursor`."""

    @property
    def is_finished(self) -> bool:
        return self.state in ("succeeded", "failed", "cancelled")


@dataclass(frozen=True)
class ProgressUpdate:
    """A value that the handler has reported. Discard earlier values when `attempt` changes."""

    progress: Any
    sequence: int
    """Pass it to `watch(after=…)` to continue behind this update."""
    attempt: int
    step: str | None
    skipped: int
    """How many values before this update are no longer stored."""
    kind: Literal["progress"] = "progress"


@dataclass(frozen=True)
class StateUpdate:
    """The job's state has changed. A short-lived state may be left out."""

    state: JobState
    job: JobRecord
    sequence: int
    skipped: int
    kind: Literal["state"] = "state"


JobUpdate: TypeAlias = ProgressUpdate | StateUpdate


@dataclass(frozen=True)
class JobCounts:
    """The number of one agent's jobs in each state."""

    agent: str
    scheduled: int
    waiting: int
    running: int
    succeeded: int
    failed: int
    cancelled: int
    raw: dict[str, Any] = field(repr=False)
    """The whole record as the gateway sent it, with members such as `paused` and `tenants`."""


@dataclass(frozen=True)
class ScheduleRecord:
    name: str
    cron: str
    timezone: str
    agent: str
    type: str
    overlap: Literal["skip", "allow"]
    next_at: datetime | None
    last_at: datetime | None
    last_job: str | None
    """The id of the job that the schedule has submitted last."""
    data: Any
    """Only from `get_schedule()`."""
    raw: dict[str, Any] = field(repr=False)


@dataclass(frozen=True)
class JobLimit:
    """A limit's selector, its settings and its use."""

    agent: str | None
    type: str | None
    tenant: str | None
    resource: str | None
    concurrency: int | None
    rate: float | None
    per: float | None
    """The period of the rate, in seconds."""
    weight: float | None
    running: int
    waiting: int
    used: float
    """How much of the rate was used in the last period."""
    held_until: datetime | None
    """The end of the longest hold that a provider has asked for with a 429."""
    raw: dict[str, Any] = field(repr=False)
    """The whole record as the gateway sent it, with members such as `tenants` and `holds`."""


@dataclass(frozen=True)
class OperationDescription:
    type: str
    """The message type, or "*" for a handler of all other types."""
    kind: Literal["request", "stream", "message"]
    description: str | None
    input: dict[str, Any] | None
    """A JSON Schema."""
    output: dict[str, Any] | None
    """The JSON Schema of the reply, or of each part of a stream."""
    raw: dict[str, Any] = field(repr=False)
    """The whole description as the gateway sent it, with members such as `metadata` and `idempotent`."""


@dataclass(frozen=True)
class AgentDescription:
    name: str
    description: str | None
    tags: list[str]
    operations: list[OperationDescription]
    """Those that the caller may use."""
    instances: int
    raw: dict[str, Any] = field(repr=False)


@dataclass(frozen=True)
class Publication(Generic[T]):
    """A message that a subscription has received."""

    topic: str
    data: T
    id: str
    type: str
    event: dict[str, Any] = field(repr=False)
    """The attributes of the CloudEvent, such as `source`, `subject`, `time` and `traceparent`."""


def record_of(raw: dict[str, Any]) -> JobRecord:
    return build(
        JobRecord,
        from_plain(raw, Any),
        usage=raw.get("usage", {}),
        steps=raw.get("steps", []),
        unread=raw.get("unread", []),
    )


def agent_of(raw: dict[str, Any]) -> AgentDescription:
    return build(AgentDescription, raw, operations=[build(OperationDescription, one) for one in raw["operations"]])


def build(kind: type[T], raw: dict[str, Any], **given: Any) -> T:
    """Takes each field that is not given from the gateway's member of that name, or else makes it None."""
    values: dict[str, Any] = {}
    for one in fields(kind):  # type: ignore[arg-type]
        value = values[one.name] = raw.get(camel_case(one.name))
        if value is not None and one.type in (datetime, datetime | None):
            values[one.name] = datetime.fromtimestamp(value / 1000, timezone.utc)
    return kind(**{**values, "raw": raw, **given})


@functools.cache
def camel_case(name: str) -> str:
    return re.sub(r"_(.)", lambda match: match[1].upper(), name)
