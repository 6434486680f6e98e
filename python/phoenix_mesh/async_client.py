"""The asyncio client of a mesh."""

from __future__ import annotations

import builtins
import weakref
from collections.abc import AsyncGenerator, Callable, Mapping
from types import UnionType
from typing import TYPE_CHECKING, Any

from . import _agent_calls, _job_calls, _mesh_calls
from ._agent_calls import DiscoverOptions, PublishOptions, RequestOptions, SendOptions, StreamOptions
from ._call import Session
from ._drivers import AsyncDriver
from ._http import Duration, Gateway, SubmitOptions, Verify
from ._mesh_calls import LimitOptions, LimitSelector, ListOptions, ScheduleOptions
from ._topics import TopicReader
from .errors import MeshError
from .records import AgentDescription, JobCounts, JobLimit, JobRecord, JobUpdate, NotifyStatus, ScheduleRecord
from .subscription import AsyncSubscription

if TYPE_CHECKING:
    from typing_extensions import Self, TypeVar, Unpack

    T = TypeVar("T", default=Any)


class AsyncMesh:
    """`Mesh` for asyncio. Cancelling a task ends its call, and leaves a job running."""

    def __init__(self, url: str | None = None, token: str | None = None, *, verify: Verify = True) -> None:
        gateway = Gateway(url, token, verify)
        self._session = Session(gateway)
        self._driver = AsyncDriver(gateway)
        self._subscriptions: weakref.WeakSet[AsyncSubscription[Any]] = weakref.WeakSet()
        self.jobs = AsyncJobs(self)
        """Lists jobs, and manages schedules and limits."""

    async def submit(self, agent: str, data: object = None, **options: Unpack[SubmitOptions]) -> AsyncJobHandle:
        """Returns once the voters have stored the job. Without an `id`, the job gets a random one."""
        id, is_duplicate = await self._driver.run(_job_calls.submit(self._session, agent, data, options))
        return AsyncJobHandle(self, agent, id, is_duplicate)

    def job(self, agent: str, id: str) -> AsyncJobHandle:
        """The handle of an existing job. It makes no request."""
        return AsyncJobHandle(self, agent, id)

    async def request(
        self,
        agent: str,
        data: object = None,
        *,
        returns: type[T] | UnionType | None = None,
        **options: Unpack[RequestOptions],
    ) -> T:
        """Returns the handler's reply, built as `returns` says. It needs a `type`."""
        reply: T = await self._driver.run(_agent_calls.request(self._session, agent, data, returns, options))
        return reply

    def stream(
        self,
        agent: str,
        data: object = None,
        *,
        returns: type[T] | UnionType | None = None,
        **options: Unpack[StreamOptions],
    ) -> AsyncGenerator[T, None]:
        """Yields the parts of the handler's reply. Closing the generator cancels the request."""
        return self._driver.iterate(_agent_calls.stream(self._session, agent, data, returns, options))

    async def send(self, agent: str, data: object = None, **options: Unpack[SendOptions]) -> dict[str, Any]:
        """Returns the receipt, with `id` and `status`, once the agent has handled the message."""
        return await self._driver.run(_agent_calls.send(self._session, agent, data, options))

    async def publish(self, topic: str, data: object = None, **options: Unpack[PublishOptions]) -> dict[str, Any]:
        """Returns the receipt, with `id` and `topic`."""
        return await self._driver.run(_agent_calls.publish(self._session, topic, data, options))

    async def subscribe(
        self,
        pattern: str,
        *,
        returns: type[T] | UnionType | None = None,
        timeout: Duration | None = None,
        on_error: Callable[[MeshError], object] | None = None,
    ) -> AsyncSubscription[T]:
        """Returns once the subscription is in place. `timeout` bounds that, and each wait for a publication.

        `on_error` gets each gap (ERR_GAP) and each publication that does not fit `returns` (ERR_VALIDATION). Without
        it, they are logged as warnings. The subscription continues either way.
        """
        reader = TopicReader(self._session, pattern, returns, timeout, on_error)
        subscription: AsyncSubscription[T] = AsyncSubscription(self._driver, reader)
        self._subscriptions.add(subscription)
        await subscription._open()
        return subscription

    async def discover(self, **query: Unpack[DiscoverOptions]) -> list[AgentDescription]:
        """Describes the agents that match the query, with the operations that this caller may use."""
        return await self._driver.run(_agent_calls.discover(self._session, query))

    async def close(self) -> None:
        """Closes the subscriptions and connections. Jobs continue."""
        for subscription in list(self._subscriptions):
            await subscription.close()
        await self._driver.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()


class AsyncJobs:
    """The jobs, schedules and limits of a mesh, as `mesh.jobs`.

    A method that returns whether it has changed something also returns True if the answer to a first request was lost.
    """

    def __init__(self, mesh: AsyncMesh) -> None:
        self._session = mesh._session
        self._driver = mesh._driver
        self._job = mesh.job

    def list(self, **options: Unpack[ListOptions]) -> AsyncGenerator[JobRecord, None]:
        """Yields the jobs that meet all conditions, newest first. It reads further pages as the loop needs them."""
        return self._driver.iterate(_mesh_calls.list_jobs(self._session, options))

    async def counts(self, *, timeout: Duration | None = None) -> builtins.list[JobCounts]:
        """Counts the jobs of each agent that has any."""
        return await self._driver.run(_mesh_calls.counts(self._session, timeout))

    async def schedule(self, name: str, **options: Unpack[ScheduleOptions]) -> ScheduleRecord:
        """Creates or replaces a recurring job, which needs `cron` and `agent`. An equal definition changes nothing."""
        return await self._driver.run(_mesh_calls.schedule(self._session, name, options))

    async def get_schedule(self, name: str, *, timeout: Duration | None = None) -> ScheduleRecord:
        """Reads a schedule with its data. Raises ERR_NO_JOB if there is none."""
        return await self._driver.run(_mesh_calls.get_schedule(self._session, name, timeout))

    async def schedules(self, *, timeout: Duration | None = None) -> builtins.list[ScheduleRecord]:
        """Lists the schedules, sorted by name."""
        return await self._driver.run(_mesh_calls.schedules(self._session, timeout))

    async def run_schedule(self, name: str, *, timeout: Duration | None = None) -> AsyncJobHandle:
        """Submits a schedule's job now. Raises ERR_CONFLICT if it skips overlaps and its last job is unfinished."""
        return self._job(*await self._driver.run(_mesh_calls.run_schedule(self._session, name, timeout)))

    async def unschedule(self, name: str, *, timeout: Duration | None = None) -> bool:
        """Deletes a schedule. Its submitted jobs remain. Returns False if there is none."""
        return await self._driver.run(_mesh_calls.unschedule(self._session, name, timeout))

    async def limit(self, **options: Unpack[LimitOptions]) -> bool:
        """Creates or replaces a limit. Returns False if an equal one exists. The caller needs an `admin` rule."""
        return await self._driver.run(_mesh_calls.limit(self._session, options))

    async def unlimit(self, **selector: Unpack[LimitSelector]) -> bool:
        """Removes the limit with exactly this selector. Returns False if there is none."""
        return await self._driver.run(_mesh_calls.unlimit(self._session, selector))

    async def limits(self, *, timeout: Duration | None = None) -> builtins.list[JobLimit]:
        """Lists the limits with their use."""
        return await self._driver.run(_mesh_calls.limits(self._session, timeout))


class AsyncJobHandle:
    """A job that was submitted. Its methods raise ERR_NO_JOB if the job is unknown, or if its record has expired."""

    def __init__(self, mesh: AsyncMesh, agent: str, id: str, is_duplicate: bool = False) -> None:
        self.agent = agent
        self.id = id
        self.is_duplicate = is_duplicate
        """`submit()` found this job, by its id or with `on_key="skip"`, and created none."""
        self._calls = _job_calls.JobCalls(mesh._session, agent, id)
        self._driver = mesh._driver

    def __repr__(self) -> str:
        return f"{type(self).__name__}(agent={self.agent!r}, id={self.id!r})"

    async def result(self, returns: type[T] | UnionType | None = None, *, timeout: Duration | None = None) -> T:
        """Waits for the job to finish, and returns its result, built as `returns` says.

        Raises JobFailed if the job has failed or was cancelled. After a MeshTimeout, the job continues.
        """
        result: T = await self._driver.run(self._calls.result(returns, timeout))
        return result

    async def get(self, *, data: bool = False, steps: bool = False, timeout: Duration | None = None) -> JobRecord:
        """Reads the job's record, on request with its data, and its last 1,000 steps and unread notifications."""
        return await self._driver.run(self._calls.get(data, steps, timeout))

    def watch(self, *, after: int = 0, timeout: Duration | None = None) -> AsyncGenerator[JobUpdate, None]:
        """Yields the job's stored and new progress, each value once, and its states. The final state comes last."""
        return self._driver.iterate(self._calls.watch(after, timeout))

    async def notify(
        self, name: str, data: object = None, *, id: str | None = None, timeout: Duration | None = None
    ) -> NotifyStatus:
        """Stores a notification for the job's wait, which may begin later. The job ignores a repeated `id`."""
        return await self._driver.run(self._calls.notify(name, data, id, timeout))

    async def cancel(self, *, timeout: Duration | None = None) -> bool:
        """Cancels the job and its unfinished descendants. Returns False if there was nothing to cancel."""
        return await self._driver.run(self._calls.cancel(timeout))

    async def retry(
        self, *, discard_steps: bool = False, budget: Mapping[str, float] | None = None, timeout: Duration | None = None
    ) -> bool:
        """Queues a failed or cancelled job again. Returns False for any other job."""
        return await self._driver.run(self._calls.retry(discard_steps, budget, timeout))
