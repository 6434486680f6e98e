"""Hosts an agent through one gateway, or through a load balancer in front of several."""

import asyncio
import contextlib
import hashlib
import inspect
from collections.abc import Callable
from typing import Any, TypeVar, overload

from ._annotations import signature_of
from ._attempt import note_timer
from ._connections import Connections
from ._frames import Hook, HostedHandler
from ._handlers import Handler
from ._http import Duration, Gateway, Verify, milliseconds, segment
from ._loop import watching_timers
from ._serving import LAST_SECONDS, Membership, Serving, Settings
from ._signals import calling_on_signals, watch_forks
from ._threads import Threads
from ._variables import learn
from .errors import MeshError

F = TypeVar("F", bound=Callable[[Any, Any], Any])
H = TypeVar("H", bound=Callable[[Any], Any])


class Worker:
    """Runs the jobs, messages and requests of one agent. Further copies form a pool.

    `url` and `token` default to MESH_URL and MESH_TOKEN. `concurrency` is the number of handlers that run at a time,
    without those that only wait. `lease` is how long the worker may be silent before its jobs run elsewhere.
    """

    def __init__(
        self,
        agent: str,
        *,
        url: str | None = None,
        token: str | None = None,
        verify: Verify = True,
        concurrency: int = 1,
        lease: Duration = 30,
        max_duration: Duration | None = None,
        drain_timeout: Duration = 25,
        idempotent: bool = False,
    ) -> None:
        if isinstance(concurrency, bool) or not isinstance(concurrency, int) or concurrency < 1:
            raise MeshError("ERR_CONFIG", f"`concurrency` must be an integer from 1 up, but is {concurrency!r}.")
        segment(agent, "An agent")
        longest = None if max_duration is None else milliseconds(max_duration, "`max_duration`")
        self._settings = Settings(agent, concurrency, milliseconds(lease, "`lease`"), longest, bool(idempotent))
        self._gateway = Gateway(url, token, verify)
        self._drain_seconds = milliseconds(drain_timeout, "`drain_timeout`") / 1000
        self._handlers: dict[str, Handler] = {}
        self._memberships: list[Membership] = []
        self._hooks: list[Hook] = []
        self._threads = Threads()
        self._stops = 0
        self._serving: Serving | None = None

    @overload
    def handler(self, type: str = ..., /) -> Callable[[F], F]: ...

    @overload
    def handler(self, function: F, /) -> F: ...

    def handler(self, given: Any = None, /) -> Any:
        """Registers `function(data, job)` for a message type, by default its own name. "*" takes all other types."""

        def register(function: F) -> F:
            name = given if isinstance(given, str) else function.__name__
            if not name or name in self._handlers or self._serving is not None:
                advice = "Register each type once, before the worker starts."
                raise MeshError("ERR_CONFIG", f"Cannot add a handler for {name!r}. {advice}")
            self._handlers[name] = self._hosted(function)
            return function

        return register if isinstance(given, str | None) else register(given)

    def subscribe(self, pattern: str, /, *, queue: str | None = None, durable: bool = False) -> Callable[[F], F]:
        """Registers `function(data, job)` for the topics that match, by default in a group per agent and pattern.

        Each publication goes to one member of the group, and is retried if the function raises. With `durable`, the
        voters keep the group's position, so it also gets what was published while it had no member.
        """
        segment(pattern, 'The pattern, as in @worker.subscribe("orders.*"),')
        group = _default_queue(self._settings.agent, pattern) if queue is None else queue
        segment(group, "`queue`")

        def register(function: F) -> F:
            if self._serving is not None or any(
                (one.pattern, one.queue) == (pattern, group) for one in self._memberships
            ):
                advice = (
                    "Subscribe before the worker starts, and give each function for one pattern a `queue` of its own."
                )
                raise MeshError("ERR_CONFIG", f"Cannot subscribe to {pattern!r}. {advice}")
            self._memberships.append(Membership(pattern, group, bool(durable), self._hosted(function)))
            return function

        return register

    def _hosted(self, function: Callable[[Any, Any], Any]) -> Handler:
        handler = HostedHandler(function)
        handler.threads, handler.hooks = self._threads, self._hooks
        if code := getattr(inspect.unwrap(function), "__code__", None):
            learn(code)
        return handler

    def around(self, hook: H, /) -> H:
        """Registers `hook(job)`, which is a generator with one `yield`, or returns a context manager.

        It runs around each handler in that handler's thread or task, and around each step and undo that gets a thread
        of its own. The first hook is the outermost.
        """
        source = inspect.unwrap(hook)
        if not callable(hook) or inspect.iscoroutinefunction(source) or inspect.isasyncgenfunction(source):
            raise MeshError("ERR_CONFIG", f"A hook also runs in threads, so {hook!r} must be a plain function.")
        try:
            signature_of(hook).bind(None)
        except TypeError as error:
            raise MeshError("ERR_CONFIG", f"A hook takes (job), but {hook!r} does not: {error}") from None
        self._hooks.append(contextlib.contextmanager(hook) if inspect.isgeneratorfunction(hook) else hook)
        return hook

    def run(self) -> None:
        """Serves until SIGTERM or SIGINT, and then drains. A second signal ends the drain."""
        if asyncio._get_running_loop() is not None:
            raise MeshError("ERR_CONFIG", "worker.run() starts an event loop. Within one, await worker.serve().")
        with calling_on_signals(self.stop):
            loop = asyncio.new_event_loop()
            asyncio.set_event_loop(loop)
            try:
                loop.run_until_complete(self.serve())
            finally:
                # Unlike asyncio.run(), this does not wait for good for a handler that ignores its cancellation.
                if tasks := asyncio.all_tasks(loop):
                    for task in tasks:
                        task.cancel()
                    loop.run_until_complete(asyncio.wait(tasks, timeout=LAST_SECONDS))
                asyncio.set_event_loop(None)
                loop.close()

    async def serve(self) -> None:
        """Serves on the running event loop until `stop()` or its own cancellation, and then drains."""
        if not (self._handlers or self._memberships) or self._serving is not None:
            raise MeshError(
                "ERR_CONFIG", "A worker needs a handler from @worker.handler, and runs only once at a time."
            )
        watch_forks()
        async with contextlib.aclosing(Connections(self._gateway)) as connections:
            self._serving = Serving(self._settings, self._gateway, connections, self._handlers, self._memberships)
            self._serving.stop(self._stops)
            try:
                with watching_timers(self._serving.loop, note_timer), self._threads:
                    await self._serving.run(self._drain_seconds)
            finally:
                self._serving, self._stops = None, 0

    def stop(self) -> None:
        """Begins the drain, or ends it if it has begun. Any thread may call this."""
        self._stops += 1
        if (serving := self._serving) is not None:
            serving.loop.call_soon_threadsafe(serving.stop, self._stops)


def _default_queue(agent: str, pattern: str) -> str:
    """The voters keep a durable group's position under this name, so it must not change between releases.

    The digest tells apart the names that are cut to the 128 UTF-16 units of a queue's name.
    """
    digest = hashlib.sha256(f"{len(agent)}:{agent}{pattern}".encode(errors="surrogatepass")).hexdigest()[:16]
    return f"{f'{agent}:{pattern}'.encode(errors='replace')[:111].decode(errors='ignore')}:{digest}"
