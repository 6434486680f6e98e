"""The variables that a step's function and its undo see. Their analysis depends on the version of Python."""

# ruff: noqa: B023

import asyncio
import functools
import inspect
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import loops
import pytest
from workers import Pool

from phoenix_mesh import AsyncJob, Job, _closures

NAMES = ["a", "", "c"]
Mail = Callable[[Any], Any]
recipient = ""


async def arguments(job: AsyncJob, mail: Mail) -> None:
    await asyncio.gather(*[job.step("mail", mail, name) for name in NAMES])


async def comprehension(job: AsyncJob, mail: Mail) -> None:
    await asyncio.gather(*[job.step("mail", lambda: mail(name)) for name in [*NAMES, "skipped"] if name in NAMES])


async def generator(job: AsyncJob, mail: Mail) -> None:
    await asyncio.gather(*(job.step("mail", lambda: mail(name)) for name in NAMES))


async def walrus(job: AsyncJob, mail: Mail) -> None:
    await asyncio.gather(*(job.step("mail", lambda: mail(name)) for one in NAMES if (name := one) is not None))


async def tasks(job: AsyncJob, mail: Mail) -> None:
    started = []
    for index, given in enumerate(NAMES):
        name = given.lower()
        started.append(asyncio.create_task(job.step(f"mail {index}", lambda: mail(name))))
    await asyncio.gather(*started)


async def read_after_the_start(job: AsyncJob, mail: Mail) -> None:
    began, may_read, started = asyncio.Semaphore(0), asyncio.Event(), []
    for name in NAMES:

        async def send() -> None:
            began.release()
            await may_read.wait()
            mail(name)

        started.append(asyncio.create_task(job.step(f"mail {name}", send)))
        await began.acquire()
    may_read.set()
    await asyncio.gather(*started)


async def task_group(job: AsyncJob, mail: Mail) -> None:
    step: Any = job.step
    async with anyio.create_task_group() as group:
        for name in NAMES:
            group.start_soon(step, "mail", lambda: mail(name))


async def helper_from_before_the_loop(job: AsyncJob, mail: Mail) -> None:
    def send(rounds: int) -> Any:
        return send(rounds - 1) if rounds else mail(NAMES[index])

    calls, index = [], 0
    while index < len(NAMES):
        calls.append(job.step("mail", lambda: send(2)))
        index += 1
    await asyncio.gather(*calls)


async def partial(job: AsyncJob, mail: Mail) -> None:
    await asyncio.gather(*[job.step("mail", functools.partial(lambda _: mail(name), 1)) for name in NAMES])


async def function_as_an_argument(job: AsyncJob, mail: Mail) -> None:
    def call(function: Callable[[], Any]) -> Any:
        return function()

    await asyncio.gather(*[job.step("mail", call, lambda: mail(name)) for name in NAMES])


async def without_a_loop(job: AsyncJob, mail: Mail) -> None:
    name = "a"
    first = job.step("first", lambda: mail(name))
    name = "c"
    second = job.step("second", lambda: mail(name))
    name = ""
    await asyncio.gather(first, second, job.step("third", lambda: mail(name)))


async def module_variable(job: AsyncJob, mail: Mail) -> None:
    global recipient
    calls = []
    for recipient in NAMES:
        calls.append(job.step("mail", lambda: mail(recipient)))
    await asyncio.gather(*calls)


async def nested_steps(job: AsyncJob, mail: Mail) -> None:
    calls = []
    for name in NAMES:

        async def outer() -> None:
            await job.step("mail", lambda: mail(name))

        calls.append(job.step("outer", outer))
    await asyncio.gather(*calls)


async def through(job: AsyncJob, function: Callable[[], Any]) -> Any:
    return await job.step("mail", function)


async def helper_that_is_awaited(job: AsyncJob, mail: Mail) -> None:
    for name in NAMES:
        await asyncio.gather(through(job, lambda: mail(name)))


@pytest.mark.parametrize(
    "program",
    [
        *(arguments, comprehension, generator, walrus, tasks, read_after_the_start, task_group, partial),
        *(helper_from_before_the_loop, function_as_an_argument, without_a_loop, module_variable),
        *(nested_steps, helper_that_is_awaited),
    ],
)
def test_each_step_acts_on_its_own_item(pool: Pool, program: Any, caplog: pytest.LogCaptureFixture) -> None:
    mailed: list[str] = []

    async def handler(_: None, job: AsyncJob) -> None:
        await program(job, mailed.append)

    pool.start(handler)
    pool.result(pool.submit(maxRetries=0))
    assert sorted(mailed) == sorted(NAMES)
    assert "may read the variable" not in caplog.text


def test_a_function_that_reaches_step_after_its_loop_fails_before_any_effect(pool: Pool) -> None:
    mailed: list[str] = []

    async def helpers(_: None, job: AsyncJob) -> None:
        await asyncio.gather(*[through(job, lambda: mailed.append(name)) for name in NAMES])

    async def branches(_: None, job: AsyncJob) -> None:
        started = []
        for name in NAMES:

            async def branch() -> None:
                await job.step("mail", lambda: mailed.append(name))

            started.append(asyncio.create_task(branch()))
        await asyncio.gather(*started)

    def listed(_: None, job: Job) -> None:
        for function in [lambda: mailed.append(name) for name in NAMES]:
            job.step("mail", function)

    def threads(_: None, job: Job) -> None:
        step: Any = job.step
        may_begin, futures = threading.Event(), []
        with ThreadPoolExecutor(2, initializer=may_begin.wait) as executor:
            for name in NAMES:
                futures.append(executor.submit(step, f"mail {name}", lambda: mailed.append(name)))
            may_begin.set()
        for future in futures:
            future.result()

    pool.start(helpers, branches=branches, listed=listed, threads=threads)
    for type in ("run", "branches", "listed", "threads"):
        record = pool.finished(pool.submit(type=type))
        assert (record["attempts"], mailed) == (1, [])
        advice = "such as name=name" if type == "branches" else "job.step(name, function, name)"
        assert advice in record["error"]["message"]


def run_loop(pool: Pool, program: loops.Program) -> tuple[Any, list[str]]:
    """Returns the job's record, and what it has mailed until its worker has stopped."""
    mailed: list[str] = []

    async def handler(_: str, job: AsyncJob) -> None:
        await program(job, mailed.append)

    def plain(_: str, job: Job) -> None:
        program(job, mailed.append)

    pool.start(handler if inspect.iscoroutinefunction(program) else plain, mail=lambda name, _: mailed.append(name))
    record = pool.finished(pool.submit(pool.agent, maxRetries=0))
    pool.close()
    return record, sorted(mailed)


@pytest.mark.parametrize("program", loops.RIGHT)
def test_a_correct_loop_is_not_refused(pool: Pool, program: loops.Program) -> None:
    record, mailed = run_loop(pool, program)
    assert (record.get("error"), mailed) == (None, loops.NAMES)


@pytest.mark.parametrize("program", loops.REFUSED)
def test_a_loop_whose_item_cannot_be_kept_fails_before_any_effect(pool: Pool, program: loops.Program) -> None:
    record, mailed = run_loop(pool, program)
    assert (record["state"], mailed) == ("failed", [])
    assert "reads the variable" in record["error"]["message"]


@pytest.mark.parametrize(
    "program",
    [
        *(loops.in_a_list, loops.in_a_tuple_from_a_generator, loops.in_a_bound_method, loops.in_a_coroutine),
        *(loops.in_an_object_for_a_helper, loops.in_objects_of_an_earlier_loop, loops.in_a_list_of_an_earlier_loop),
        *(loops.in_an_object_for_a_thread, loops.in_an_object_of_an_anyio_group, loops.in_an_object_of_a_while_loop),
        *(loops.helpers_that_are_gathered, loops.helpers_that_are_called_after_the_loop, loops.helpers_in_a_queue),
        *(loops.lambdas_that_call_the_job, loops.a_helper_from_before_the_loop, loops.helpers_of_an_inner_loop),
        *(loops.threads_that_start_after_the_loop, loops.functions_of_a_generator_that_has_ended),
        *(loops.in_objects_from_a_function_of_the_module, loops.in_an_object_from_before_the_loop),
    ],
)
def test_a_loop_that_has_ended_after_one_item_is_not_refused(
    pool: Pool, program: loops.Program, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loops, "NAMES", ["only"])
    record, mailed = run_loop(pool, program)
    assert (record.get("error"), mailed) == (None, ["only"])


def test_a_late_read_of_a_value_that_may_be_constant_only_warns(pool: Pool, caplog: pytest.LogCaptureFixture) -> None:
    async def program(job: Any, mail: Mail) -> None:
        calls, settings = [], {"send": mail}
        for name in NAMES:
            send = settings.get("send")

            async def one(name: str = name) -> None:
                await job.step(f"mail {name}", send, name)

            calls.append(one())
        await asyncio.gather(*calls)

    record, mailed = run_loop(pool, program)
    assert (record.get("error"), mailed) == (None, sorted(NAMES))
    assert caplog.text.count("in program() may read the variable 'send' after") == 1


def test_a_helper_that_may_be_of_an_earlier_round_gets_a_warning(pool: Pool, caplog: pytest.LogCaptureFixture) -> None:
    run_loop(pool, loops.a_helper_of_an_earlier_round)
    assert "in a_helper_of_an_earlier_round() may read the variable 'n' after" in caplog.text


def test_a_helper_that_begins_beside_its_running_loop_gets_a_warning(
    pool: Pool, caplog: pytest.LogCaptureFixture
) -> None:
    def pausing(job: Any, mail: Mail) -> None:
        may_begin, futures = threading.Event(), []
        with ThreadPoolExecutor(1, initializer=may_begin.wait) as executor:
            for index, name in enumerate("ab"):
                futures.append(executor.submit(lambda index=index: job.step(f"m {index}", mail, name)))  # type: ignore[misc]
                if index == 1:
                    may_begin.set()
                    futures[-1].result()

    run_loop(pool, pausing)
    assert "in pausing() may read the variable 'name' after" in caplog.text


REGISTRY: dict[str, Callable[[], Any]] = {}


def test_a_function_that_a_step_may_reach_in_another_way_gets_a_warning(
    pool: Pool, caplog: pytest.LogCaptureFixture
) -> None:
    async def registering(job: Any, mail: Mail) -> None:
        calls = []
        for name in NAMES:
            REGISTRY[name] = lambda: mail(name)
            calls.append(job.step(f"m {name}", lambda key: REGISTRY[key](), name))
        await asyncio.gather(*calls)

    run_loop(pool, registering)
    assert "in registering() may read the variable 'name' after" in caplog.text


def test_a_loop_that_waits_for_its_threads_shares_its_item(pool: Pool) -> None:
    def handler(_: None, job: Job) -> list[str]:
        step: Any = job.step
        mailed = []
        with ThreadPoolExecutor(2) as executor:
            for name in NAMES:
                mailed.append(executor.submit(step, f"mail {name}", lambda: name).result())
        return mailed

    pool.start(handler)
    assert pool.result(pool.submit()) == NAMES


def test_counters_and_flags_stay_shared(pool: Pool) -> None:
    async def handler(_: None, job: AsyncJob) -> list[int]:
        count, seen = 10, []

        async def add() -> None:
            nonlocal count
            count += 1

        async def read() -> None:
            seen.append(count)

        for _round in range(2):
            count += 10
            is_running = True

            async def poll() -> None:
                while is_running:
                    await asyncio.sleep(0.01)

            polling, reading = asyncio.create_task(job.step("poll", poll)), job.step("read", read)
            await asyncio.gather(job.step("add", add), job.step("add", add))
            is_running = False
            await asyncio.gather(polling, reading)
        return seen

    pool.start(handler)
    assert pool.result(pool.submit()) == [22, 34]


def test_each_undo_gets_its_own_item(pool: Pool) -> None:
    undone: list[Any] = []

    def release(seat: str, flight: str) -> None:
        undone.append((seat, flight))

    def handler(_: None, job: Job) -> None:
        receipt, order = None, "draft"
        job.step("open", list, undo=lambda _: undone.append(receipt))
        order = job.step("order", lambda: f"{order} placed", undo=lambda _: undone.append(order))
        for flight in "ab":
            job.step("arguments", str.upper, flight, undo=release)
            job.step("value", str.upper, flight, undo=undone.append)
            seat: str = job.step("variables", lambda: flight * 2, undo=lambda _: release(seat, flight))
        receipt = job.step("pay", lambda: "receipt")
        job.term("declined")

    pool.start(handler)
    assert pool.finished(pool.submit())["undo"]["state"] == "succeeded"
    assert undone[::-1] == ["receipt", "draft placed", ("A", "a"), "A", ("aa", "a"), ("B", "b"), "B", ("bb", "b")]


def test_an_undo_that_binds_its_first_parameter_gets_a_warning(pool: Pool, caplog: pytest.LogCaptureFixture) -> None:
    def handler(_: None, job: Any) -> None:
        for name in "ab":
            job.step("wrong", list, undo=lambda name=name: name)
            job.step("right", list, undo=lambda _, name=name: name)
            job.step("optional", list, undo=lambda value=None: value)

    pool.start(handler)
    pool.result(pool.submit())
    assert [one.count("gets its step's value as 'name'") for one in caplog.messages if "The undo" in one] == [1]


@pytest.mark.parametrize("first", [0, None, False, ""])
def test_a_changed_placeholder_gets_a_warning(pool: Pool, caplog: pytest.LogCaptureFixture, first: Any) -> None:
    async def handler(_: None, job: AsyncJob) -> Any:
        page = first
        call = job.step("first", lambda: page)
        page = 1
        return await call

    _closures._warn_of_placeholder.cache_clear()
    pool.start(handler)
    assert pool.result(pool.submit()) == 1
    assert caplog.text.count("handler() has assigned the variable 'page'") == 1


def test_an_undo_that_cannot_take_the_arguments_fails_before_its_step(pool: Pool) -> None:
    mailed: list[str] = []
    pool.start(lambda _, job: job.step("mail", mailed.append, "a", undo=lambda value, name, more: None))
    record = pool.finished(pool.submit())
    assert (record["attempts"], mailed, "`undo` must take" in record["error"]["message"]) == (1, [], True)


def test_handlers_that_a_loop_has_made_keep_working(pool: Pool) -> None:
    handlers = []
    for greeting in ["hello"]:

        async def handler(_: None, job: AsyncJob) -> Any:
            return await job.step("greet", str.upper, greeting)

        handlers.append(handler)
    pool.start(handlers[0])
    assert pool.result(pool.submit()) == "HELLO"


def test_helpers_and_objects_of_a_generator_are_replayed(pool: Pool) -> None:
    mailed: list[str] = []

    async def handler(_: None, job: AsyncJob) -> Any:
        for name in NAMES:

            async def one() -> None:
                await job.step(f"mail {name}", loops.Tool(lambda: mailed.append(name)))
                await job.wait_for(f"sent {name}")

            yield await asyncio.gather(one())

    pool.start(handler)
    id = pool.submit()
    pool.parked(id)
    for name in NAMES:
        pool.notify(id, f"sent%20{name}", None)
    pool.result(id)
    assert mailed == NAMES
