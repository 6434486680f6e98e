"""Ordinary programs whose functions read the variable of a loop. Each is meant to mail every name once."""

# ruff: noqa: B007, B023

import asyncio
import contextlib
import functools
import importlib.util
import sys
import threading
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import anyio

NAMES = ["a", "b", "c"]
Mail = Callable[[Any], Any]
Program = Callable[[Any, Mail], Any]

RIGHT: list[Program] = []
"""They must succeed."""
REFUSED: list[Program] = []
"""They must fail before they mail anything."""


def right(program: Program) -> Program:
    RIGHT.append(program)
    return program


def refused(program: Program) -> Program:
    REFUSED.append(program)
    return program


@dataclass(slots=True)
class Tool:
    function: Callable[..., Any]

    def run(self, *_: Any) -> Any:
        return self.function()

    __call__ = run


# The newest Python may have no build of Pydantic yet.
Model: Any = Tool
if importlib.util.find_spec("pydantic"):
    Model = importlib.import_module("pydantic").create_model("Model", function=(Any, ...))


def run_all(functions: Iterable[Callable[[], Any]]) -> list[Any]:
    return [function() for function in functions]


async def awaited(awaitable: Any) -> Any:
    return await awaitable


async def through(job: Any, function: Callable[[], Any]) -> Any:
    return await job.step("mail", function)


def held_pool() -> tuple[ThreadPoolExecutor, threading.Event]:
    """Its threads begin only once the event is set."""
    may_begin = threading.Event()
    return ThreadPoolExecutor(2, initializer=may_begin.wait), may_begin


# ---- a function that outlives its loop, and is right -----------------------------------------------------------------


@right
async def helper_of_the_round_that_breaks(job: Any, mail: Mail) -> None:
    for model in ["down", "good", "unused"]:

        async def ask(n: str) -> Any:
            return await job.step(f"{model} {n}", lambda: mail(n) if n in NAMES and model == "good" else model)

        if await ask("probe") == "good":
            break
    await asyncio.gather(*[ask(n) for n in NAMES])


@right
async def helper_of_the_last_round(job: Any, mail: Mail) -> None:
    for n in NAMES:
        if n == "c":

            async def finish() -> None:
                await job.step("last", lambda: mail(n))

        else:
            await job.step(n, mail, n)
    await finish()


@right
def listener_that_the_undo_never_calls(job: Any, mail: Mail) -> None:
    tool = Tool(list)
    for n in NAMES:
        tool.function = lambda: mail(n)
        job.step(n, tool.run, undo=functools.partial(lambda *_: None, tool))


# ---- a function within an object -------------------------------------------------------------------------------------


@refused
async def in_a_list(job: Any, mail: Mail) -> None:
    await asyncio.gather(*[job.step(f"m {n}", run_all, [lambda: mail(n)]) for n in NAMES])


@refused
async def in_a_tuple_from_a_generator(job: Any, mail: Mail) -> None:
    await asyncio.gather(*(job.step(f"m {n}", run_all, (lambda: mail(n),)) for n in NAMES))


@refused
async def in_nested_containers(job: Any, mail: Mail) -> None:
    def run(plan: Any) -> Any:
        return run_all(plan["stages"][0])

    await asyncio.gather(*[job.step(f"m {n}", run, {"stages": deque([{lambda: mail(n)}])}) for n in NAMES])


@refused
async def beside_a_large_argument(job: Any, mail: Mail) -> None:
    rows = [[row] for row in range(10_000)]
    await asyncio.gather(*[job.step(f"m {n}", lambda _, t: t(), rows, Tool(lambda: mail(n))) for n in NAMES])


@refused
async def in_a_bound_method(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:
        calls.append(job.step(f"m {n}", Tool(lambda: mail(n)).run))
    await asyncio.gather(*calls)


@refused
async def in_a_model_that_a_function_reads(job: Any, mail: Mail) -> None:
    calls = {}
    for n in NAMES:
        model = Model(function=lambda: mail(n))
        calls[n] = job.step(f"m {n}", lambda: model.function())
    await asyncio.gather(*calls.values())


@refused
async def in_a_cache(job: Any, mail: Mail) -> None:
    await asyncio.gather(*[job.step(f"m {n}", functools.cache(lambda: mail(n))) for n in NAMES])


@refused
async def in_a_local_class(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:

        class Command:
            def __call__(self) -> None:
                mail(n)

        calls.append(job.step(f"m {n}", Command()))
    await asyncio.gather(*calls)


@refused
async def in_a_generator_expression(job: Any, mail: Mail) -> None:
    await asyncio.gather(*[job.step(f"m {n}", list, (mail(n) for _ in range(1))) for n in NAMES])


@refused
async def in_a_coroutine(job: Any, mail: Mail) -> None:
    calls, made = [], []
    for n in NAMES:

        async def send() -> None:
            mail(n)

        made.append(coroutine := send())
        calls.append(job.step(f"m {n}", awaited, coroutine))
    try:
        await asyncio.gather(*calls)
    finally:
        for coroutine in made:
            coroutine.close()


@refused
async def in_an_object_from_before_the_loop(job: Any, mail: Mail) -> None:
    tool, calls = Tool(lambda: mail(n)), []
    for n in NAMES:
        calls.append(job.step(f"m {n}", tool))
    await asyncio.gather(*calls)


@refused
async def in_an_object_that_is_awaited_after_the_loop(job: Any, mail: Mail) -> None:
    for call in [job.step(f"m {n}", Tool(lambda: mail(n))) for n in NAMES][:1]:
        await call


@refused
async def in_an_object_of_a_while_loop(job: Any, mail: Mail) -> None:
    todo, tasks = list(NAMES), []
    while todo:
        n = todo.pop()
        tasks.append(asyncio.create_task(job.step(f"m {n}", Tool(lambda: mail(n)))))
    await asyncio.gather(*tasks)


@refused
async def in_an_object_of_a_loop_that_awaits_something_else(job: Any, mail: Mail) -> None:
    tasks = []
    for n in NAMES:
        task = asyncio.create_task(job.step(f"m {n}", Tool(lambda: mail(n))))
        tasks.append(task)
        await job.step(f"log {n}", str, n)
    await asyncio.gather(*tasks)


@refused
async def in_an_object_of_a_batch(job: Any, mail: Mail) -> None:
    batch = []
    for n in NAMES:
        batch.append(job.step(f"m {n}", Tool(lambda: mail(n))))
        if len(batch) == 3:
            await asyncio.gather(*batch)
            batch = []


@refused
async def in_an_object_of_an_anyio_group(job: Any, mail: Mail) -> None:
    async with anyio.create_task_group() as group:
        for n in NAMES:
            group.start_soon(job.step, f"m {n}", Tool(lambda: mail(n)))


@refused
async def in_an_object_for_a_helper(job: Any, mail: Mail) -> None:
    await asyncio.gather(*[through(job, Tool(lambda: mail(n))) for n in NAMES])


@refused
def in_objects_of_an_earlier_loop(job: Any, mail: Mail) -> None:
    for tool in [Tool(lambda: mail(n)) for n in NAMES]:
        job.step("mail", tool.run)


@refused
async def in_a_list_of_an_earlier_loop(job: Any, mail: Mail) -> None:
    functions = []
    for n in NAMES:
        functions.append(lambda: mail(n))
    await job.step("mail", run_all, functions)


@refused
def in_an_object_for_a_thread(job: Any, mail: Mail) -> None:
    pool, may_begin = held_pool()
    futures = [pool.submit(job.step, f"m {n}", Tool(lambda: mail(n))) for n in NAMES]
    may_begin.set()
    with pool:
        for future in futures:
            future.result()


@refused
def in_an_undo(job: Any, mail: Mail) -> None:
    for n in NAMES:
        job.step(f"m {n}", mail, n, undo=Tool(lambda: mail(f"sorry, {n}")))


@refused
async def in_the_argument_of_an_undo(job: Any, mail: Mail) -> None:
    for n in NAMES:
        await job.step(f"m {n}", lambda _: mail(n), [lambda: mail(f"sorry, {n}")], undo=lambda _, fs: run_all(fs))


@refused
async def in_an_object_without_a_loop(job: Any, mail: Mail) -> None:
    n = "a"
    first = job.step("first", Tool(lambda: mail(n)))
    n = "b"
    await first


@right
async def in_a_keyword_default(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:

        def send(*, name: Callable[[], str] = lambda: n) -> None:
            mail(name())

        calls.append(job.step(f"m {n}", send))
    await asyncio.gather(*calls)


@right
async def in_a_decorated_function(job: Any, mail: Mail) -> None:
    def logged(function: Callable[[], Any]) -> Callable[[], Any]:
        return functools.wraps(function)(lambda: function())

    await asyncio.gather(*[job.step(f"m {n}", logged(lambda: mail(n))) for n in NAMES])


@right
async def objects_one_by_one(job: Any, mail: Mail) -> None:
    for n in NAMES:
        await job.step(f"m {n}", run_all, [lambda: mail(n)])


@right
def objects_one_by_one_in_a_plain_handler(job: Any, mail: Mail) -> None:
    [job.step(f"m {n}", list, (mail(n) for _ in range(1))) for n in NAMES]


@right
async def objects_that_bind_their_item(job: Any, mail: Mail) -> None:
    await asyncio.gather(*[job.step(f"m {n}", Tool(lambda n=n: mail(n))) for n in NAMES])


@right
async def objects_from_a_factory(job: Any, mail: Mail) -> None:
    def tool_for(n: str) -> Tool:
        return Tool(lambda: mail(n))

    await asyncio.gather(*[job.step(f"m {n}", tool_for(n)) for n in NAMES])


@right
async def objects_with_a_timeout(job: Any, mail: Mail) -> None:
    for n in NAMES:
        await asyncio.wait_for(job.step(f"m {n}", Tool(lambda: mail(n))), 60)


@right
async def objects_that_each_round_gathers(job: Any, mail: Mail) -> None:
    for n in NAMES:
        calls = [job.step(f"m {n}", Tool(lambda: mail(n)))]
        for index in range(2):
            calls.append(job.step(f"read {n} {index}", Tool(lambda: n)))
        await asyncio.gather(*calls)


@right
async def objects_whose_task_the_round_awaits(job: Any, mail: Mail) -> None:
    for n in NAMES:
        task = asyncio.create_task(job.step(f"m {n}", Tool(lambda: mail(n))))
        await job.step(f"log {n}", str, n)
        await task


@right
async def objects_whose_task_the_round_polls(job: Any, mail: Mail) -> None:
    for n in NAMES:
        task = asyncio.create_task(job.step(f"m {n}", Tool(lambda: mail(n))))
        while not task.done():
            await asyncio.sleep(0.01)


@right
async def objects_in_a_group_for_each_round(job: Any, mail: Mail) -> None:
    for n in NAMES:
        async with anyio.create_task_group() as group:
            group.start_soon(job.step, f"m {n}", Tool(lambda: mail(n)))


@right
async def an_object_that_outlives_its_loop(job: Any, mail: Mail) -> None:
    tool = Tool(str)
    for n in NAMES[:2]:
        tool.function = lambda: mail(n)
        await job.step(f"m {n}", tool)
    await job.step("last", lambda _: mail("c"), tool)


@right
def an_object_that_outlives_its_plain_loop(job: Any, mail: Mail) -> None:
    tools = []
    for n in NAMES[:2]:
        tools.append(Tool(lambda: mail(n)))
        job.step(f"m {n}", tools[-1])
    job.step("last", lambda _: mail("c"), tools)


@right
async def an_object_that_reads_the_latest_state(job: Any, mail: Mail) -> None:
    token = "first"
    client, calls = Tool(lambda: token), []
    for n in NAMES:
        token = await job.step(f"token {n}", str.upper, n)
        calls.append(job.step(f"m {n}", lambda: client() and mail(n)))
    await asyncio.gather(*calls)


@right
async def an_object_that_counts(job: Any, mail: Mail) -> None:
    count = 0

    def add() -> None:
        nonlocal count
        count += 1

    await asyncio.gather(*[job.step(f"m {n}", run_all, [add, functools.partial(mail, n)]) for n in NAMES])


@right
async def a_step_that_reads_its_job_and_tasks(job: Any, mail: Mail) -> None:
    tasks: list[Any] = []
    for n in NAMES:
        tasks.append(asyncio.create_task(job.step(f"m {n}", lambda: (job.id, len(tasks), mail(n)))))
    await asyncio.gather(*tasks)


@right
async def an_object_that_a_search_has_chosen(job: Any, mail: Mail) -> None:
    for n in NAMES:
        tool = Tool(lambda: mail(n))
        if n == "b":
            break
    await asyncio.gather(job.step("b", tool), job.step("a", mail, "a"), job.step("c", mail, "c"))


@right
def an_undo_in_a_retry_loop(job: Any, mail: Mail) -> None:
    for attempt in range(3):
        try:
            job.step(f"try {attempt}", lambda: 1 / attempt and list(map(mail, NAMES)), undo=Tool(lambda: attempt))
            break
        except Exception:
            continue


@right
def an_undo_that_binds_its_item(job: Any, mail: Mail) -> None:
    for n in NAMES:
        job.step(f"m {n}", Tool(lambda: mail(n)), undo=Tool(lambda n=n: mail(f"sorry, {n}")))


@right
async def objects_within_a_step(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:

        async def outer() -> None:
            await asyncio.gather(job.step("inner", Tool(lambda: mail(n))))

        calls.append(job.step(f"m {n}", outer))
    await asyncio.gather(*calls)


# ---- a helper that calls the job -------------------------------------------------------------------------------------


@refused
async def helpers_that_are_gathered(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:

        async def one() -> None:
            await job.step(f"m {n}", mail, n)

        calls.append(one())
    await asyncio.gather(*calls, return_exceptions=True)


@refused
async def helpers_that_are_called_after_the_loop(job: Any, mail: Mail) -> None:
    helpers = []
    for n in NAMES:

        async def one() -> None:
            await job.step(f"m {n}", mail, n)

        helpers.append(one)
    for one in helpers:
        await one()


@refused
async def helpers_with_a_derived_item(job: Any, mail: Mail) -> None:
    tasks = []
    for index in range(3):
        address = NAMES[index]

        async def one(index: int) -> None:
            await asyncio.wait_for(job.step(f"m {index}", mail, address), 60)

        task = asyncio.create_task(one(index))
        tasks.append(task)
    for task in tasks:
        await task


@refused
async def helpers_that_call_a_helper(job: Any, mail: Mail) -> None:
    async def send(name: str) -> None:
        await job.step(f"m {name}", mail, name)

    async with anyio.create_task_group() as group:
        for n in NAMES:

            async def one() -> None:
                await send(n)

            group.start_soon(one)


@refused
async def helpers_that_start_children(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:

        async def one() -> None:
            await job.child(f"m {n}", job.event["data"], n, type="mail")

        calls.append(one())
    await asyncio.gather(*calls)


@refused
async def lambdas_that_call_the_job(job: Any, mail: Mail) -> None:
    makers: list[Any] = [lambda: job.step(f"m {n}", mail, n) for n in NAMES]
    await asyncio.gather(*[make() for make in makers])


@refused
async def helpers_of_a_loop_that_awaits_something_else(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:

        async def one() -> None:
            await job.step(f"m {n}", mail, n)

        calls.append(one())
        await job.step(f"log {n}", str, n)
    await asyncio.gather(*calls)


@refused
async def helpers_of_an_async_loop(job: Any, mail: Mail) -> None:
    async def names() -> AsyncIterator[str]:
        for name in NAMES:
            yield name

    calls = []
    async for n in names():

        async def one() -> None:
            await job.step(f"m {n}", mail, n)

        calls += [one()]
    await asyncio.gather(*calls)


@refused
async def helpers_of_a_loop_with_a_break(job: Any, mail: Mail) -> None:
    todo, calls = list(NAMES), []
    while True:
        n = todo.pop()

        async def one() -> None:
            await job.step(f"m {n}", mail, n)

        calls.append(one())
        if not todo:
            break
    await asyncio.gather(*calls)


@refused
async def helpers_of_an_inner_loop(job: Any, mail: Mail) -> None:
    for batch in [NAMES]:
        calls = []
        for n in batch:

            async def one() -> None:
                await job.step(f"m {n}", mail, n)

            calls.append(one())
        await asyncio.gather(*calls)


@refused
async def helpers_of_a_batch(job: Any, mail: Mail) -> None:
    batch = []
    for n in NAMES:

        async def one() -> None:
            await job.step(f"m {n}", mail, n)

        batch.append(one())
        if len(batch) == 3:
            await asyncio.gather(*batch)
            batch.clear()


@refused
async def helpers_from_a_function_that_has_returned(job: Any, mail: Mail) -> None:
    def plan() -> list[Any]:
        calls = []
        for n in NAMES:

            async def one() -> None:
                await job.step(f"m {n}", mail, n)

            calls.append(one())
        return calls

    await asyncio.gather(*plan())


@refused
async def a_helper_from_before_the_loop(job: Any, mail: Mail) -> None:
    async def one() -> None:
        await job.step(f"m {n}", mail, n)

    calls = []
    for n in NAMES:
        calls.append(one())
    await asyncio.gather(*calls)


async def a_helper_of_an_earlier_round(job: Any, mail: Mail) -> None:
    """It is wrong, but only its data tells it from `helper_of_the_last_round`."""
    for n in NAMES:
        if n == "a":

            async def one() -> None:
                await job.step(f"m {n}", mail, n)

    await one()


@refused
async def helpers_that_read_their_item_again(job: Any, mail: Mail) -> None:
    began, may_go_on = asyncio.Semaphore(0), asyncio.Event()
    tasks: list[Any] = []
    for n in NAMES:

        async def one() -> None:
            await job.step(f"draft {n}", str, n)
            began.release()
            await may_go_on.wait()
            if asyncio.current_task() is tasks[0]:
                await job.step(f"m {n}", mail, n)

        tasks.append(asyncio.create_task(one()))
        await began.acquire()
    may_go_on.set()
    await asyncio.gather(*tasks)


@refused
def lambdas_for_threads_whose_results_nobody_reads(job: Any, mail: Mail) -> None:
    pool, may_begin = held_pool()
    with pool:
        for n in NAMES:
            pool.submit(lambda: job.step(f"m {n}", mail, n))
        may_begin.set()


@refused
def lambdas_for_threads_that_start_children(job: Any, mail: Mail) -> None:
    pool, may_begin = held_pool()
    futures = [pool.submit(lambda: job.child(f"m {n}", job.event["data"], n, type="mail")) for n in NAMES]
    may_begin.set()
    with pool:
        for future in futures:
            future.result()


@refused
def threads_that_start_after_the_loop(job: Any, mail: Mail) -> None:
    threads = []
    for n in NAMES:
        thread = threading.Thread(target=run_quietly, args=[lambda: job.step(f"m {n}", mail, n)])
        threads.append(thread)
    for thread in threads:
        thread.start()
        thread.join()


def run_quietly(function: Callable[[], Any]) -> None:
    with contextlib.suppress(BaseException):
        function()


@right
async def helpers_one_by_one(job: Any, mail: Mail) -> None:
    for n in NAMES:

        async def one() -> None:
            await job.step(f"draft {n}", str, n)
            await job.child(f"m {n}", job.event["data"], n, type="mail")

        await one()


@right
async def helpers_with_a_timeout(job: Any, mail: Mail) -> None:
    index = 0
    while True:

        async def one() -> None:
            await job.step(f"m {index}", mail, NAMES[index])

        task = asyncio.create_task(one())
        if index == 2:
            return await asyncio.wait_for(task, 60)
        await asyncio.wait([task])
        index += 1


@right
async def helpers_that_bind_their_item(job: Any, mail: Mail) -> None:
    calls, total = [], 0
    settings = {"subject": "Hello"}
    for n in NAMES:
        total += len(n)
        subject = settings["subject"]
        retries = 2
        prefix = settings["subject"] + NAMES[0]

        def send(name: str, *_: Any) -> None:
            mail(name)

        async def one(n: str = n) -> None:
            await job.step(f"{prefix} {n}", send, n, total, subject, retries=retries)

        calls.append(one())
    await asyncio.gather(*calls)


@right
async def helpers_that_each_round_gathers(job: Any, mail: Mail) -> None:
    for batch in (NAMES[:2], NAMES[2:]):

        async def one(index: int) -> None:
            await job.step(f"m {batch[index]}", mail, batch[index])

        await asyncio.gather(*[one(index) for index in range(len(batch))])


@right
async def helpers_that_begin_within_their_round(job: Any, mail: Mail) -> None:
    async def loop() -> None:
        tasks = []
        for n in NAMES:

            async def one() -> None:
                draft = await job.step(f"draft {n}", str, n)
                await job.step(f"m {draft}", mail, draft)

            tasks.append(asyncio.create_task(one()))
            if n != "c":
                await asyncio.sleep(0)
        await asyncio.gather(*tasks)

    await asyncio.gather(loop())


@right
async def helpers_in_a_retry_loop(job: Any, mail: Mail) -> None:
    for attempt in range(3):

        async def one() -> None:
            await job.step(f"try {attempt}", lambda: 1 / attempt and list(map(mail, NAMES)))

        try:
            await asyncio.gather(one())
            break
        except Exception:
            await asyncio.sleep(0)


@right
async def a_helper_that_a_search_has_chosen(job: Any, mail: Mail) -> None:
    for n in NAMES:

        async def one() -> None:
            await job.step(f"m {n}", mail, n)

        if n == "b":
            break
    task = asyncio.create_task(one())
    await asyncio.gather(task, job.step("a", mail, "a"), job.step("c", mail, "c"))


@right
async def a_helper_that_starts_before_a_break(job: Any, mail: Mail) -> None:
    tasks = [job.step("a", mail, "a"), job.step("c", mail, "c")]
    for n in NAMES:
        if n == "b":

            async def one() -> None:
                await job.step(f"m {n}", mail, n)

            tasks.append(one())
            break
    await asyncio.gather(*tasks)


@right
def a_helper_that_runs_once_more_after_its_loop(job: Any, mail: Mail) -> None:
    for n in NAMES:

        def one(function: Mail) -> None:
            job.step(f"m {n}", function, n)

        one(mail)
    one(str)


@right
async def a_helper_that_reads_the_latest_state(job: Any, mail: Mail) -> None:
    async def one(name: str) -> None:
        await job.step(f"m {name}", lambda *_: mail(name), token)

    calls = []
    for n in NAMES:
        token = n.upper()
        calls.append(one(n))
    await asyncio.gather(*calls)


@right
async def a_helper_that_reads_the_result_of_a_loop(job: Any, mail: Mail) -> None:
    text = ""
    for n in NAMES:
        text += n

    async def one(index: int) -> None:
        await job.step(f"m {index}", mail, text[index] if index < 2 else n)

    await asyncio.gather(*map(one, range(3)))


@right
async def helpers_from_a_lazy_generator(job: Any, mail: Mail) -> None:
    makers: Iterable[Any] = (lambda: job.step(f"m {n}", mail, n) for n in NAMES)
    for make in makers:
        await make()


@right
async def a_generator_within_a_loop(job: Any, mail: Mail) -> None:
    for n in NAMES:
        await asyncio.gather(*(job.step(f"m {n} {index}", mail if index else str, n) for index in range(2)))


@right
def comprehensions_within_a_plain_loop(job: Any, mail: Mail) -> None:
    results = []
    for n in NAMES:
        results += [job.step(f"m {n}", function, n) for function in (mail, str)]
        results.extend(job.step(f"log {n}", str, n) for _ in range(1))


@right
def threads_that_each_round_waits_for(job: Any, mail: Mail) -> None:
    with ThreadPoolExecutor(2) as pool:
        for n in NAMES:
            list(pool.map(lambda index: job.step(f"m {n} {index}", mail if index else str, n), range(2)))
            future = pool.submit(lambda: job.step(f"log {n}", Tool(lambda: n)))
            if n == "c":
                future.result()
                break
            future.result()


@right
def threads_that_get_their_item(job: Any, mail: Mail) -> None:
    with ThreadPoolExecutor(2) as pool:
        for n in NAMES:
            pool.submit(lambda n: job.step(f"m {n}", mail, n), n)


@right
def helpers_within_a_plain_step(job: Any, mail: Mail) -> None:
    for n in NAMES:

        def outer() -> None:
            with ThreadPoolExecutor(1) as pool:
                pool.submit(lambda: job.step(f"inner {n}", mail, n)).result()

        job.step(f"m {n}", outer)


# ---- how a round waits, or only seems to -----------------------------------------------------------------------------


@refused
async def helpers_of_a_loop_that_awaits_first(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:
        await job.step(f"log {n}", str, n)

        async def one() -> Any:
            await job.step(f"m {n}", mail, n)

        calls.append(asyncio.create_task(one()))
    await asyncio.gather(*calls)


@refused
async def functions_of_a_loop_that_awaits_something_else(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:
        calls.append(through(job, lambda: mail(n)))
        await asyncio.sleep(0)
    await asyncio.gather(*calls)


@refused
async def helpers_in_a_queue(job: Any, mail: Mail) -> None:
    queue: asyncio.Queue[Any] = asyncio.Queue()
    for n in NAMES:
        await queue.put(lambda: job.step(f"m {n}", mail, n))
    while not queue.empty():
        await queue.get_nowait()()


@refused
async def in_objects_from_an_inner_function(job: Any, mail: Mail) -> None:
    def make() -> Any:
        return [Tool(lambda: mail(n)) for n in NAMES]

    await asyncio.gather(*[job.step("m", task.run) for task in make()])


@refused
async def helpers_with_a_decorator(job: Any, mail: Mail) -> None:
    def retry(function: Any) -> Any:
        @functools.wraps(function)
        async def wrapper() -> Any:
            return await function()

        return wrapper

    calls = []
    for n in NAMES:

        @retry
        async def one() -> Any:
            await job.step(f"m {n}", mail, n)

        calls.append(one())
    await asyncio.gather(*calls)


@refused
async def in_an_object_under_a_lock(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:
        async with asyncio.Lock():
            calls.append(job.step(f"m {n}", Tool(lambda: mail(n))))
    await asyncio.gather(*calls)


@refused
async def helpers_that_the_loop_counts(job: Any, mail: Mail) -> None:
    calls = []
    for n in NAMES:

        async def one() -> Any:
            await job.step(f"m {n}", mail, n)

        calls.append(one())
        await job.step("log", str, len(calls))
    await asyncio.gather(*calls)


@refused
async def in_a_long_list(job: Any, mail: Mail) -> None:
    await asyncio.gather(
        *[job.step(f"m {n}", lambda items: items[-1](), [*range(5_000), lambda: mail(n)]) for n in NAMES]
    )


@refused
async def behind_many_objects(job: Any, mail: Mail) -> None:
    def run(rows: Any) -> Any:
        return rows[-1][0].run()

    rows = [[[row]] for row in range(5_000)]
    await asyncio.gather(*[job.step(f"m {n}", run, [*rows, [Tool(lambda: mail(n))]]) for n in NAMES])


@refused
def behind_many_objects_of_an_undo(job: Any, mail: Mail) -> None:
    for n in NAMES:
        rows = [*([row] for row in range(5_000)), lambda: mail(f"sorry, {n}")]
        job.step(f"m {n}", mail, n, undo=functools.partial(lambda rows, _: rows[-1](), rows))


@refused
async def functions_of_a_generator_that_has_ended(job: Any, mail: Mail) -> None:
    for index, function in enumerate(list(lambda: mail(n) for n in NAMES)):  # noqa: C400
        await job.step(f"m {index}", function)


@refused
def helpers_of_a_generator_that_has_ended(job: Any, mail: Mail) -> None:
    run_all(tuple(lambda: job.step("m", mail, n) for n in NAMES))


@refused
def functions_that_a_generator_has_yielded(job: Any, mail: Mail) -> None:
    def functions() -> Any:
        for n in NAMES:
            yield lambda: mail(n)

    for function in [*functions()]:
        job.step("m", function)


@right
def functions_of_a_lazy_generator_that_stay_alive(job: Any, mail: Mail) -> None:
    kept = []
    for function in (lambda: mail(n) for n in NAMES):
        kept.append(function)
        job.step("m", function)


def build_tools(mail: Mail) -> list[Tool]:
    return [Tool(lambda: mail(n)) for n in NAMES]


@refused
async def in_objects_from_a_function_of_the_module(job: Any, mail: Mail) -> None:
    for tool in build_tools(mail):
        await job.step("m", tool.run)


@right
async def objects_that_get_their_function_later(job: Any, mail: Mail) -> None:
    for n in NAMES:
        tool = Tool(str)
        tool.function = lambda: mail(n)
        await asyncio.gather(through(job, tool))


@right
async def rounds_that_gather_unless_they_are_empty(job: Any, mail: Mail) -> None:
    for n in NAMES:

        async def one() -> Any:
            await job.step(f"m {n}", mail, n)

        calls = []
        for _ in range(1):
            calls.append(one())
            calls.append(job.step(f"x {n}", Tool(lambda: n)))
        if calls:
            await asyncio.gather(*calls)


@right
async def rounds_with_as_completed(job: Any, mail: Mail) -> None:
    for n in NAMES:

        async def one(index: Any) -> Any:
            await job.step(f"m {n} {index}", Tool(lambda: mail(n) if index else 0))

        for call in asyncio.as_completed([one(index) for index in range(2)] + [job.step(f"x {n}", Tool(lambda: n))]):
            await call


@right
async def rounds_that_wait_for_their_pending_tasks(job: Any, mail: Mail) -> None:
    for n in NAMES:

        async def one() -> Any:
            await job.step(f"m {n}", mail, n)

        pending = {asyncio.create_task(one()), asyncio.create_task(job.step(f"x {n}", Tool(lambda: n)))}
        while pending:
            _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)


@right
async def rounds_that_wait_for_an_event(job: Any, mail: Mail) -> None:
    tasks = []
    for n in NAMES:
        done = asyncio.Event()

        async def one() -> Any:
            await job.step(f"m {n}", Tool(lambda: mail(n)))
            done.set()

        tasks.append(asyncio.create_task(one()))
        await done.wait()
    await asyncio.gather(*tasks)


@right
def a_helper_on_the_way_to_a_return(job: Any, mail: Mail) -> None:
    def call(function: Any) -> Any:
        return function()

    for n in NAMES:

        def function() -> Any:
            job.step(f"m {n}", mail, n)

        if n != "c":
            call(function)
            continue
        tool = Tool(function)
        tool.run()
        return


@right
async def an_object_that_watches_a_loop(job: Any, mail: Mail) -> None:
    n = "start"
    status = Tool(lambda: n)
    task = asyncio.create_task(job.step("watch", lambda: status() and None))
    for n in NAMES:
        await job.step("m", mail, n)
    await task


@right
def an_undo_with_an_object_from_before_the_loop(job: Any, mail: Mail) -> None:
    client = Tool(lambda: n)
    for n in NAMES:
        job.step("m", mail, n, undo=lambda _: client.function)


@right
def a_function_from_before_the_loop_that_runs_after_it(job: Any, mail: Mail) -> None:
    def show() -> Any:
        return n

    def finish() -> Any:
        return show()

    for n in NAMES:
        job.step("m", lambda: mail(show()))
    job.step("end", finish)


if sys.version_info >= (3, 11):

    @refused
    async def in_an_object_of_a_task_group(job: Any, mail: Mail) -> None:
        async with asyncio.TaskGroup() as group:
            for n in NAMES:
                group.create_task(job.step(f"m {n}", Tool(lambda: mail(n))))
                await asyncio.sleep(0)

    @right
    async def a_task_group_for_each_round(job: Any, mail: Mail) -> None:
        for n in NAMES:

            async def one() -> None:
                await job.step(f"log {n}", str, n)

            async with asyncio.TaskGroup() as group:
                group.create_task(one())
                group.create_task(job.step(f"m {n}", Tool(lambda: mail(n))))
