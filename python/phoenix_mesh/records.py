"""What a client reads about a job."""

from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, Literal, TypeAlias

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


def record_of(raw: dict[str, Any]) -> JobRecord:
    def time_of(name: str) -> Any:
        return None if raw.get(name) is None else datetime.fromtimestamp(raw[name] / 1000, timezone.utc)

    return JobRecord(
        **{name: raw[name] for name in ("agent", "id", "type", "state", "attempts")},
        data=raw.get("data"),
        progress=raw.get("progress"),
        result=raw.get("result"),
        error=raw.get("error"),
        submitted_at=time_of("submittedAt"),
        due_at=time_of("dueAt"),
        finished_at=time_of("finishedAt"),
        waiting_for=raw.get("waitingFor"),
        usage=raw.get("usage", {}),
        steps=raw.get("steps", []),
        unread=raw.get("unread", []),
        raw=raw,
    )
