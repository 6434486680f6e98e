"""The blocking client of a mesh."""

from __future__ import annotations

from collections.abc import Generator, Mapping
from types import UnionType
from typing import TYPE_CHECKING, Any

from . import _agent_calls, _job_calls
from ._agent_calls import PublishOptions, RequestOptions, SendOptions, StreamOptions
from ._call import Session
from ._drivers import Driver
from ._http import Duration, Gateway, SubmitOptions, Verify
from .records import JobRecord, JobUpdate, NotifyStatus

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
        self._session = Session(str(gateway.url))
        self._driver = Driver(gateway)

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

    def close(self) -> None:
        """Closes the connections. Jobs continue."""
        self._driver.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()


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
