"""The blocking client of a mesh."""

from __future__ import annotations

import builtins
import weakref
from collections.abc import Callable, Generator, Mapping
from types import UnionType
from typing import TYPE_CHECKING, Any

from . import _agent_calls, _job_calls, _mesh_calls
from ._agent_calls import DiscoverOptions, PublishOptions, RequestOptions, SendOptions, StreamOptions
from ._call import Session
from ._drivers import Driver
from ._http import Duration, Gateway, SubmitOptions, Verify
from ._mesh_calls import LimitOptions, LimitSelector, ListOptions, ScheduleOptions
from ._topics import TopicReader
from .errors import MeshError
from .records import AgentDescription, JobCounts, JobLimit, JobRecord, JobUpdate, NotifyStatus, ScheduleRecord
from .subscription import Subscription

if TYPE_CHECKING:
    from typing_extensions import Self, TypeVar, Unpack

    T = TypeVar("T", default=Any)


class Mesh:
    """Calls a mesh through a gateway, or a load balancer in front of several. Threads may share it.

    `url` and `token` default to MESH_URL and MESH_TOKEN. A call that is safe to repeat outlasts an outage of the
    gateways until its `timeout`, or for a minute if it has none. Every failure is a MeshError.
    """

    def __init__(self, url: str | None = None, token: str | None = None, *, verify: Verify = True) -> None:
        gateway = Gateway(url, token, verify)
        self._session = Session(gateway)
        self._driver = Driver(gateway)
        self._subscriptions: weakref.WeakSet[Subscription[Any]] = weakref.WeakSet()
        self.jobs = Jobs(self)
        """Lists jobs, and manages schedules and limits."""

    def submit(self, agent: str, data: object = None, **options: Unpack[SubmitOptions]) -> JobHandle:
        """Returns once the voters have stored the job. Without an `id`, the job gets a random one."""
        id, is_duplicate = self._driver.run(_job_calls.submit(self._session, agent, data, options))
        return JobHandle(self, agent, id, is_duplicate)

    def job(self, agent: str, id: str) -> JobHandle:
        """The handle of an existing job. It makes no request."""
        return JobHandle(self, agent, id)

    def request(
        self,
        agent: str,
        data: object = None,
        *,
        returns: type[T] | UnionType | None = None,
        **options: Unpack[RequestOptions],
    ) -> T:
        """Returns the handler's reply, built as `returns` says. It needs a `type`."""
        reply: T = self._driver.run(_agent_calls.request(self._session, agent, data, returns, options))
        return reply

    def stream(
        self,
        agent: str,
        data: object = None,
        *,
        returns: type[T] | UnionType | None = None,
        **options: Unpack[StreamOptions],
    ) -> Generator[T, None, None]:
        """Yields the parts of the handler's reply. Closing the generator cancels the request."""
        return self._driver.iterate(_agent_calls.stream(self._session, agent, data, returns, options))

    def send(self, agent: str, data: object = None, **options: Unpack[SendOptions]) -> dict[str, Any]:
        """Returns the receipt, with `id` and `status`, once the agent has handled the message."""
        return self._driver.run(_agent_calls.send(self._session, agent, data, options))

    def publish(self, topic: str, data: object = None, **options: Unpack[PublishOptions]) -> dict[str, Any]:
        """Returns the receipt, with `id` and `topic`."""
        return self._driver.run(_agent_calls.publish(self._session, topic, data, options))

    def subscribe(
        self,
        pattern: str,
        *,
        returns: type[T] | UnionType | None = None,
        timeout: Duration | None = None,
        on_error: Callable[[MeshError], object] | None = None,
    ) -> Subscription[T]:
        """Returns once the subscription is in place. `timeout` bounds that, and each wait for a publication.

        `on_error` gets each gap (ERR_GAP) and each publication that does not fit `returns` (ERR_VALIDATION). Without
        it, they are logged as warnings. The subscription continues either way.
        """
        reader = TopicReader(self._session, pattern, returns, timeout, on_error)
        subscription: Subscription[T] = Subscription(self._driver, reader)
        self._subscriptions.add(subscription)
        subscription._open()
        return subscription

    def discover(self, **query: Unpack[DiscoverOptions]) -> list[AgentDescription]:
        """Describes the agents that match the query, with the operations that this caller may use."""
        return self._driver.run(_agent_calls.discover(self._session, query))

    def close(self) -> None:
        """Closes the subscriptions and connections. Jobs continue."""
        for subscription in list(self._subscriptions):
            subscription.close()
        self._driver.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()


class Jobs:
    """The jobs, schedules and limits of a mesh, as `mesh.jobs`.

    A method that returns whether it has changed something also returns True if the answer to a first request was lost.
    """

    def __init__(self, mesh: Mesh) -> None:
        self._session = mesh._session
        self._driver = mesh._driver
        self._job = mesh.job

    def list(self, **options: Unpack[ListOptions]) -> Generator[JobRecord, None, None]:
        """Yields the jobs that meet all conditions, newest first. It reads further pages as the loop needs them."""
        return self._driver.iterate(_mesh_calls.list_jobs(self._session, options))

    def counts(self, *, timeout: Duration | None = None) -> builtins.list[JobCounts]:
        """Counts the jobs of each agent that has any."""
        return self._driver.run(_mesh_calls.counts(self._session, timeout))

    def schedule(self, name: str, **options: Unpack[ScheduleOptions]) -> ScheduleRecord:
        """Creates or replaces a recurring job, which needs `cron` and `agent`. An equal definition changes nothing."""
        return self._driver.run(_mesh_calls.schedule(self._session, name, options))

    def get_schedule(self, name: str, *, timeout: Duration | None = None) -> ScheduleRecord:
        """Reads a schedule with its data. Raises ERR_NO_JOB if there is none."""
        return self._driver.run(_mesh_calls.get_schedule(self._session, name, timeout))

    def schedules(self, *, timeout: Duration | None = None) -> builtins.list[ScheduleRecord]:
        """Lists the schedules, sorted by name."""
        return self._driver.run(_mesh_calls.schedules(self._session, timeout))

    def run_schedule(self, name: str, *, timeout: Duration | None = None) -> JobHandle:
        """Submits a schedule's job now. Raises ERR_CONFLICT if it skips overlaps and its last job is unfinished."""
        return self._job(*self._driver.run(_mesh_calls.run_schedule(self._session, name, timeout)))

    def unschedule(self, name: str, *, timeout: Duration | None = None) -> bool:
        """Deletes a schedule. Its submitted jobs remain. Returns False if there is none."""
        return self._driver.run(_mesh_calls.unschedule(self._session, name, timeout))

    def limit(self, **options: Unpack[LimitOptions]) -> bool:
        """Creates or replaces a limit. Returns False if an equal one exists. The caller needs an `admin` rule."""
        return self._driver.run(_mesh_calls.limit(self._session, options))

    def unlimit(self, **selector: Unpack[LimitSelector]) -> bool:
        """Removes the limit with exactly this selector. Returns False if there is none."""
        return self._driver.run(_mesh_calls.unlimit(self._session, selector))

    def limits(self, *, timeout: Duration | None = None) -> builtins.list[JobLimit]:
        """Lists the limits with their use."""
        return self._driver.run(_mesh_calls.limits(self._session, timeout))


class JobHandle:
    """A job that was submitted. Its methods raise ERR_NO_JOB if the job is unknown, or if its record has expired."""

    def __init__(self, mesh: Mesh, agent: str, id: str, is_duplicate: bool = False) -> None:
        self.agent = agent
        self.id = id
        self.is_duplicate = is_duplicate
        """`submit()` found this job, by its id or with `on_key="skip"`, and created none."""
        self._calls = _job_calls.JobCalls(mesh._session, agent, id)
        self._driver = mesh._driver

    def __repr__(self) -> str:
        return f"{type(self).__name__}(agent={self.agent!r}, id={self.id!r})"

    def result(self, returns: type[T] | UnionType | None = None, *, timeout: Duration | None = None) -> T:
        """Waits for the job to finish, and returns its result, built as `returns` says.

        Raises JobFailed if the job has failed or was cancelled. After a MeshTimeout, the job continues.
        """
        result: T = self._driver.run(self._calls.result(returns, timeout))
        return result

    def get(self, *, data: bool = False, steps: bool = False, timeout: Duration | None = None) -> JobRecord:
        """Reads the job's record, on request with its data, and its last 1,000 steps and unread notifications."""
        return self._driver.run(self._calls.get(data, steps, timeout))

    def watch(self, *, after: int = 0, timeout: Duration | None = None) -> Generator[JobUpdate, None, None]:
        """Yields the job's stored and new progress, each value once, and its states. The final state comes last."""
        return self._driver.iterate(self._calls.watch(after, timeout))

    def notify(
        self, name: str, data: object = None, *, id: str | None = None, timeout: Duration | None = None
    ) -> NotifyStatus:
        """Stores a notification for the job's wait, which may begin later. The job ignores a repeated `id`."""
        return self._driver.run(self._calls.notify(name, data, id, timeout))

    def cancel(self, *, timeout: Duration | None = None) -> bool:
        """Cancels the job and its unfinished descendants. Returns False if there was nothing to cancel."""
        return self._driver.run(self._calls.cancel(timeout))

    def retry(
        self, *, discard_steps: bool = False, budget: Mapping[str, float] | None = None, timeout: Duration | None = None
    ) -> bool:
        """Queues a failed or cancelled job again. Returns False for any other job."""
        return self._driver.run(self._calls.retry(discard_steps, budget, timeout))
