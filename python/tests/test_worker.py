"""Workers in this process, behind a round-robin proxy in front of two real gateways."""

import asyncio
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest
from cluster import Proxy, until
from pydantic import BaseModel
from workers import Pool

from phoenix_mesh import AsyncJob, Job, MeshError, MeshTimeout, TransientError, Worker


class Order(BaseModel):
    item: str
    due: datetime


@dataclass
class Quote:
    price: float
    tags: tuple[str, ...]


class Busy(Exception):
    pass


def test_every_attempt_gets_the_decoded_copy(pool: Pool) -> None:
    due = datetime(2030, 1, 1, tzinfo=timezone.utc)
    original = (Order(item="tea", due=due), Quote(2.0, ("hot",)), due, {1: b"\0"})
    seen: list[Any] = []

    async def handler(order: Order, job: AsyncJob) -> Order:
        seen.append(await job.step("quote", lambda: original))
        if job.attempt == 1:
            job.postpone(0)
        return order

    pool.start(handler)
    assert pool.result(pool.submit({"item": "tea", "due": "2030-01-01T00:00:00Z"}))["item"] == "tea"
    assert seen == [original, original]
    assert seen[0][0] is not original[0]


def test_a_nested_step_gets_its_own_value_in_a_retry(pool: Pool) -> None:
    def handler(_: None, job: Job) -> list[str]:
        def document(name: str) -> str:
            if name == "b" and job.attempt == 1:
                raise RuntimeError("503")
            return job.step("model", lambda: f"about {name}")

        return [job.step("document", lambda: document(name)) for name in "abc"]  # noqa: B023

    pool.start(handler)
    assert pool.result(pool.submit(retryDelay=1)) == ["about a", "about b", "about c"]


@pytest.mark.parametrize("value", [threading.Lock(), "x" * 40_000_000], ids=["object", "oversized"])
def test_an_unstorable_value_is_paid_for_once(pool: Pool, value: Any) -> None:
    calls: list[str] = []

    def handler(_: None, job: Job) -> None:
        def ask() -> Any:
            calls.append(job.idempotency_key)
            return value

        job.step("ask", ask, retries=2)

    pool.start(handler)
    record = pool.finished(pool.submit())
    assert (record["state"], record["attempts"], len(calls)) == ("failed", 1, 1)
    assert record["error"]["code"] in ("ERR_UNREPRESENTABLE", "ERR_MESSAGE_TOO_LARGE")


def test_data_that_does_not_fit_the_annotation_fails_without_a_retry(pool: Pool) -> None:
    def handler(order: Order, job: Job) -> None:
        raise AssertionError

    pool.start(handler)
    record = pool.finished(pool.submit({"item": "tea"}))
    assert (record["state"], record["attempts"]) == ("failed", 1)
    assert "due" in record["error"]["message"]


def test_a_caught_error_keeps_its_class_and_branch_after_a_wait(pool: Pool) -> None:
    calls: list[str] = []
    caught: list[str] = []

    async def handler(_: None, job: AsyncJob) -> str:
        async def ask() -> str:
            calls.append("ask")
            raise Busy("later")

        try:
            text = await job.step("ask", ask)
        except Busy as error:
            caught.append(str(error))
            text = await job.step("fallback", lambda: "small")
        notification = await job.wait_for(["approve", "reject"], timedelta(days=7))
        assert notification is not None
        return f"{text} {notification.name} {notification.data}"

    pool.start(handler)
    id = pool.submit()
    pool.parked(id)
    pool.notify(id, "approve", "ops")
    assert pool.result(id) == "small approve ops"
    assert (calls, caught) == (["ask"], ["later", "later"])


def test_a_transient_error_costs_no_retry(pool: Pool) -> None:
    def handler(_: None, job: Job) -> int:
        def ask() -> int:
            if job.attempt < 3:
                raise ConnectionResetError if job.attempt == 1 else TransientError("overloaded", retry_after=0.05)
            return job.attempt

        try:
            return job.step("ask", ask)
        except Exception as error:
            raise RuntimeError("The model has failed.") from error

    pool.start(handler)
    assert pool.result(pool.submit(maxRetries=0, retryFor=60_000, retryDelay=1, maxRetryDelay=5)) == 3


def test_a_step_times_out_and_repeats_with_its_key(pool: Pool) -> None:
    keys: list[str] = []
    cancelled: list[bool] = []

    async def handler(_: None, job: AsyncJob) -> str:
        async def hang() -> None:
            keys.append(job.idempotency_key)
            try:
                await asyncio.sleep(600)
            finally:
                cancelled.append(True)

        with pytest.raises(MeshTimeout):
            await job.step("ask", hang, timeout=0.5, retries=1)
        return "gave up"

    pool.start(handler)
    assert pool.result(pool.submit()) == "gave up"
    assert (len(keys), len(set(keys)), len(cancelled)) == (2, 1, 2)


def test_parallel_children_free_one_slot(pool: Pool) -> None:
    running = Counter[str]()
    parts_may_end = threading.Event()

    def parent(count: int, job: Job) -> list[int]:
        def part(index: int) -> int:
            return job.child(f"part-{index}", f"{pool.agent}-parts", index, type="run", returns=int)

        with ThreadPoolExecutor(count) as threads:
            return list(threads.map(part, range(count)))

    def infer(_: None, job: Job) -> int:
        running["infer"] += 1
        time.sleep(0.05)
        running["infer"] -= 1
        return running["infer"] + 1

    def part(index: int, job: Job) -> int:
        running["parts"] += 1
        parts_may_end.wait()
        return index

    pool.start(parent, infer=infer)
    pool.start(part, agent=f"{pool.agent}-parts", concurrency=4)
    id = pool.submit(4)
    until("the children", lambda: running["parts"] == 4)
    assert [pool.result(one) for one in [pool.submit(type="infer") for _ in range(4)]] == [1] * 4
    parts_may_end.set()
    assert pool.result(id) == [0, 1, 2, 3]


def test_threads_may_not_share_a_name(pool: Pool) -> None:
    def handler(_: None, job: Job) -> list[str]:
        with ThreadPoolExecutor(2) as threads:
            return list(threads.map(lambda name: job.step("ask", lambda: name), "ab"))

    pool.start(handler)
    assert "a name of its own" in pool.finished(pool.submit())["error"]["message"]


def test_as_completed_may_not_share_a_name(pool: Pool) -> None:
    async def handler(unique: bool, job: AsyncJob) -> list[str]:
        async def draft(name: str) -> str:
            return await job.step(name if unique else "draft", lambda: name)

        return sorted([await one for one in asyncio.as_completed([draft(name) for name in "abc"])])

    pool.start(handler)
    assert pool.result(pool.submit(True)) == ["a", "b", "c"]
    record = pool.finished(pool.submit(False))
    assert (record["attempts"], "a name of its own" in record["error"]["message"]) == (1, True)


@pytest.mark.parametrize("stored", ["ab", "a"])
def test_steps_that_change_places_fail_their_job(pool: Pool, stored: str) -> None:
    def handler(swaps: bool, job: Job) -> list[str]:
        now = time.time()

        def draft(name: str) -> str:
            return job.step("draft", lambda: name) + job.step("stamp", lambda: f"{now}"[:0])

        drafts = [draft(name) for name in (stored if job.attempt == 1 else "ba" if swaps else "ab")]
        return job.postpone(0) if job.attempt == 1 else drafts

    pool.start(handler)
    assert pool.result(pool.submit(False)) == ["a", "b"]
    record = pool.finished(pool.submit(True))
    assert (record["attempts"], record["error"]["code"]) == (2, "ERR_CONFIG")
    assert "another order" in record["error"]["message"]


@pytest.mark.parametrize("extra", ["step", "child", "outer"])
@pytest.mark.parametrize("extra_in", [1, 2], ids=["removed", "added"])
def test_steps_keep_their_values_when_a_retry_renumbers_them(pool: Pool, extra: str, extra_in: int) -> None:
    # The contents of a list would count as inputs of `pay`.
    paid: deque[str] = deque()
    undone: list[str] = []
    seen: list[Any] = []

    def pay(name: str, _: Any = None) -> str:
        paid.append(name)
        return name

    async def handler(_: None, job: AsyncJob) -> None:
        is_first = job.attempt == 1
        has_failed, has_begun = asyncio.Event(), asyncio.Event()

        def call(name: str) -> Any:
            return job.step("call", pay, name, undo=None if name == "extra" else lambda value: undone.append(value))

        async def outer(name: str) -> Any:
            return await call(name)

        async def flaky() -> None:
            if "flaky" not in paid:
                raise Busy(pay("flaky"))

        async def shifting() -> Any:
            await has_failed.wait()
            has_begun.set()
            if is_first != (extra_in == 1):
                return "extra"
            if extra == "child":
                return await job.child("call", pool.agent, "extra", type="pay")
            return await (call("extra") if extra == "step" else job.step("call", outer, "extra"))

        async def steady() -> list[str]:
            await has_begun.wait()
            values = [await call("a"), await job.step("call", outer, "b")]
            return values if is_first else [*values, await call("c")]

        async def failing() -> Any:
            task = asyncio.ensure_future(job.step("flaky", flaky))
            if is_first:
                await asyncio.wait([task])
            has_failed.set()
            return await task

        outcomes: Any = await asyncio.gather(failing(), shifting(), steady(), return_exceptions=True)
        error, *values = outcomes
        if error is not None:
            raise error
        seen.append(values)
        if job.attempt == 2:
            job.postpone(0)
        job.term("undo")

    pool.start(handler, pay=pay)
    id = pool.submit()
    assert pool.finished(id)["error"]["code"] == "ERR_TERMINATED"
    assert seen[:2] == [["extra", ["a", "b", "c"]]] * 2
    assert sorted(paid) == ["a", "b", "c", "extra", "flaky"]
    assert undone == ["c", "b", "a"]


def test_steps_behind_a_semaphore_run_once_despite_a_retry(pool: Pool) -> None:
    paid: deque[str] = deque()

    def pay(name: str) -> str:
        paid.append(name)
        if len(paid) == 1:
            raise Busy()
        return name

    async def handler(_: None, job: AsyncJob) -> list[Any]:
        permits = asyncio.Semaphore(1)

        async def one(name: str) -> str:
            async with permits:
                return await job.step("pay", pay, name)

        outcomes = await asyncio.gather(*map(one, "abc"), return_exceptions=True)
        if isinstance(outcomes[0], Busy):
            raise outcomes[0]
        return outcomes

    pool.start(handler)
    assert pool.result(pool.submit()) == ["a", "b", "c"]
    assert list(paid) == ["a", "b", "c", "a"]


@dataclass(slots=True)
class SlottedItem:
    name: str


class PlainItem:
    def __init__(self, name: str) -> None:
        self.name = name


@pytest.mark.parametrize("kind", [SlottedItem, PlainItem])
def test_any_argument_shows_that_steps_have_changed_places(pool: Pool, kind: Any) -> None:
    def handler(_: None, job: Job) -> Any:
        names = [job.step("ask", lambda one: one.name, kind(name)) for name in ("ab" if job.attempt == 1 else "ba")]
        return job.postpone(0) if job.attempt == 1 else names

    pool.start(handler)
    assert "another order" in pool.finished(pool.submit())["error"]["message"]


def test_a_step_whose_inputs_include_the_time_runs_once_despite_a_retry(pool: Pool) -> None:
    paid: list[str] = []

    def pay(name: str, _now: float) -> str:
        paid.append(name)
        if paid == ["flaky"]:
            raise Busy()
        return name

    async def handler(_: None, job: AsyncJob) -> list[str]:
        flaky = asyncio.ensure_future(job.step("flaky", pay, "flaky", 0))
        if job.attempt == 1:
            await asyncio.wait([flaky])
        return [*[await job.step("call", pay, name, time.time()) for name in "ab"], await flaky]

    pool.start(handler)
    assert pool.result(pool.submit()) == ["a", "b", "flaky"]
    assert paid == ["flaky", "a", "b", "flaky"]


@pytest.mark.parametrize("use", ["condition", "text", "none"])
def test_a_forgotten_await_fails_its_job(pool: Pool, use: str) -> None:
    published: list[Any] = []

    async def handler(_: None, job: AsyncJob) -> None:
        await job.progress("harmless")
        approval: Any = job.wait_for("approve")
        if use != "none" and (approval if use == "condition" else f"{approval}"):
            await job.step("publish", lambda: published.append(1))

    pool.start(handler)
    record = pool.finished(pool.submit())
    assert (record["attempts"], published) == (1, [])
    assert "job.wait_for('approve') was not awaited" in record["error"]["message"]


def test_a_wrong_use_of_the_job_is_paid_for_once(pool: Pool) -> None:
    pool.start(lambda _, job: job.step("ask", lambda: job.used(100)))
    record = pool.finished(pool.submit())
    assert (record["attempts"], record["error"]["code"]) == (1, "ERR_CONFIG")


@pytest.mark.parametrize(
    ("mistake", "code"),
    [
        (lambda job: job.progress(object()), "ERR_UNREPRESENTABLE"),
        (lambda job: job.child("mail", "mailer", object()), "ERR_UNREPRESENTABLE"),
        (lambda job: job.child("mail", "mailer", id="mail-7"), "ERR_CONFIG"),
        (lambda job: job.step("inner", list, timeout="1"), "ERR_CONFIG"),
        (lambda job: job.sleep("rest", "3d"), "ERR_CONFIG"),
        (lambda job: job.sleep(3), "ERR_CONFIG"),
        (lambda job: job.wait_for("approve", "3d"), "ERR_CONFIG"),
        (lambda job: job.postpone(-1), "ERR_CONFIG"),
        (lambda job: job.nak(-1), "ERR_CONFIG"),
    ],
)
def test_an_invalid_argument_is_paid_for_once(pool: Pool, mistake: Callable[[Job], Any], code: str) -> None:
    pool.start(lambda _, job: job.step("ask", lambda: mistake(job)))
    record = pool.finished(pool.submit())
    assert (record["attempts"], record["error"]["code"]) == (1, code)


@pytest.mark.parametrize("keyword", ["prompt", "name"])
def test_a_keyword_for_the_function_of_a_step_fails_at_once_with_advice(pool: Pool, keyword: str) -> None:
    async def handler(_: None, job: Any) -> None:
        await job.step("ask", dict, **{keyword: "x"})

    pool.start(handler, plain=lambda _, job: job.step("ask", dict, **{keyword: "x"}))
    for type in ("run", "plain"):
        record = pool.finished(pool.submit(type=type))
        assert record["attempts"] == 1
        assert repr(keyword) in record["error"]["message"]
        assert "functools.partial or a lambda" in record["error"]["message"]


def test_a_child_gets_its_data_as_it_was_at_the_call(pool: Pool) -> None:
    async def handler(_: None, job: AsyncJob) -> Any:
        calls: list[Any] = []
        request: dict[str, Any] = {}
        for value in (0, 1, object(), 2):
            request["n"] = value
            calls.append(job.child(f"child {len(calls)}", pool.agent, request, type="echo"))
        outcomes = await asyncio.gather(*calls, return_exceptions=True)
        return [one.code if isinstance(one, MeshError) else one for one in outcomes]

    pool.start(handler, echo=lambda data, job: data)
    assert pool.result(pool.submit()) == [{"n": 0}, {"n": 1}, "ERR_UNREPRESENTABLE", {"n": 2}]


def test_a_handler_without_data_takes_the_empty_arguments_of_an_mcp_call(pool: Pool) -> None:
    def handler(data: None, job: Job) -> bool:
        return data is None

    pool.start(handler, echo=lambda data, job: data)
    assert [pool.result(pool.submit({}, type=type)) for type in ("run", "echo")] == [True, {}]
    assert pool.finished(pool.submit({"n": 1}))["state"] == "failed"


def test_the_error_of_a_job_names_the_class_of_an_exception_without_text(pool: Pool) -> None:
    def handler(_: None, job: Job) -> None:
        raise LookupError

    pool.start(handler)
    assert pool.finished(pool.submit(maxRetries=0))["error"]["message"] == "LookupError"


def test_a_wait_takes_the_time_until_a_deadline_that_has_passed(pool: Pool) -> None:
    pool.start(lambda _, job: [job.sleep("rest", -1.5), job.wait_for("approve", timedelta(days=-1))])
    assert pool.result(pool.submit()) == [None, None]


def test_a_generator_returns_the_result_of_its_job(pool: Pool) -> None:
    def handler(_: None, job: Job) -> Generator[str, None, str]:
        yield "half"
        return "whole"

    pool.start(handler)
    id = pool.submit()
    assert (pool.progress(id), pool.result(id)) == (["half"], "whole")


def test_a_thread_pool_within_a_step_gets_its_own_values_in_a_retry(pool: Pool) -> None:
    def handler(_: None, job: Job) -> list[list[str]]:
        def document(name: str) -> list[str]:
            if name == "b" and job.attempt == 1:
                job.postpone(0)
            with ThreadPoolExecutor(2) as threads:
                return list(threads.map(lambda page: job.step(f"page-{page}", lambda: f"{name}{page}"), range(2)))

        return [job.step(name, lambda: document(name)) for name in "ab"]  # noqa: B023

    pool.start(handler)
    assert pool.result(pool.submit()) == [["a0", "a1"], ["b0", "b1"]]


def test_plain_steps_of_an_async_handler_run_in_parallel(pool: Pool) -> None:
    barrier = threading.Barrier(3, timeout=30)

    async def handler(_: None, job: AsyncJob) -> list[int]:
        with pytest.raises(MeshTimeout):
            await job.step("slow", lambda: job.cancelled.wait(30), timeout=0.05)
        return sorted(await job.step("all", lambda: asyncio.gather(*(job.step("one", barrier.wait) for _ in "abc"))))

    pool.start(handler)
    assert pool.result(pool.submit()) == [0, 1, 2]


def test_a_wait_in_a_race_with_plain_code_stays_and_takes_nothing(pool: Pool) -> None:
    async def handler(_: None, job: AsyncJob) -> Any:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(job.wait_for("go"), 1.5)
        loser = asyncio.create_task(job.wait_for("go"))
        await asyncio.wait(
            [loser, asyncio.create_task(asyncio.to_thread(time.sleep, 1.5))], return_when="FIRST_COMPLETED"
        )
        loser.cancel()
        await job.step("announce", lambda: pool.notify(job.id, "go", 7))
        notification = await job.wait_for("go")
        return notification and notification.data

    pool.start(handler)
    assert pool.result(pool.submit()) == 7


def test_a_job_that_sleeps_leaves_without_an_except_block(pool: Pool) -> None:
    log: list[str] = []

    def handler(_: None, job: Job) -> None:
        try:
            job.sleep("days", timedelta(days=3))
        except Exception:
            log.append("except")
        finally:
            log.append("finally")

    pool.start(handler)
    assert pool.parked(pool.submit())["waitingFor"]["sleeps"] == ["days"]
    assert until("the handler's end", lambda: log) == ["finally"]


@pytest.mark.parametrize("ending", ["term", "cancel"])
def test_steps_are_undone_in_reverse_order(pool: Pool, ending: str) -> None:
    undone: list[Any] = []

    async def handler(_: None, job: AsyncJob) -> None:
        await job.step("seat", lambda: Quote(1.0, ()), undo=undone.append)
        await job.step("trip", lambda: job.step("hotel", lambda: "room", undo=undone.append))
        if ending == "term":
            job.term("declined")
        await job.wait_for("never")

    pool.start(handler)
    id = pool.submit()
    if ending == "cancel":
        pool.parked(id)
        pool.cancel(id)
    assert pool.finished(id)["undo"]["state"] == "succeeded"
    assert undone == ["room", Quote(1.0, ())]


def test_a_step_in_flight_at_a_cancellation_is_undone(pool: Pool) -> None:
    undone: list[str] = []
    began = threading.Event()

    def handler(_: None, job: Job) -> None:
        cancelled = job.cancelled

        def reserve() -> str:
            began.set()
            cancelled.wait()
            return "seat"

        job.step("reserve", reserve, undo=undone.append)

    pool.start(handler)
    id = pool.submit()
    until("the step", began.is_set)
    pool.cancel(id)
    assert until("the undo", lambda: undone) == ["seat"]


def test_steps_count_towards_a_budget(pool: Pool) -> None:
    calls: list[None] = []

    def handler(_: None, job: Job) -> None:
        def ask() -> None:
            job.used({"tokens": 60})
            calls.append(None)

        assert job.tenant == "acme"
        while True:
            job.step("ask", ask, uses={"tokens": 10})

    pool.start(handler)
    record = pool.finished(pool.submit(budget="tokens:100", tenant="acme"))
    assert (record["error"]["code"], record["usage"], len(calls)) == ("ERR_BUDGET_EXCEEDED", {"tokens": 120}, 2)


def test_requests_and_streams(pool: Pool) -> None:
    async def words(text: str, job: AsyncJob) -> Any:
        for word in text.split():
            yield word

    def letters(text: str, job: Job) -> Any:
        yield from text

    pool.start(lambda name, job: job.step("greet", lambda: f"Hello, {name}"), words=words, letters=letters)
    assert pool.result(pool.submit("Ada")) == "Hello, Ada"
    assert pool.http.post(f"/agents/{pool.agent}/requests?type=run", json="Zoë").json() == "Hello, Zoë"
    for type, text in (("words", "a b"), ("letters", "ab")):
        assert pool.http.post(f"/agents/{pool.agent}/streams?type={type}", json=text).text.count('"b"') == 1
        assert pool.progress(pool.submit(text, type=type)) == ["a", "b"]


def test_a_handler_that_blocks_the_event_loop_keeps_its_lease(pool: Pool) -> None:
    async def handler(_: None, job: AsyncJob) -> int:
        async def ask() -> None:
            time.sleep(4)

        await job.step("ask", ask)
        return job.attempt

    pool.start(handler, lease=3)
    assert pool.result(pool.submit()) == 1


def test_lost_requests_and_responses_repeat_nothing(pool: Pool, proxy: Proxy) -> None:
    calls: list[int] = []

    async def handler(_: None, job: AsyncJob) -> list[int]:
        async def ask(index: int) -> int:
            calls.append(index)
            job.progress(index)
            return index

        return await asyncio.gather(*(job.step("ask", ask, index) for index in range(20)))

    faults: Any = ("lose", None, "refuse", "cut", None)
    proxy.fault = lambda request: faults[len(proxy.requests) % 5] if "/commands" in request else None
    pool.start(handler)
    id = pool.submit()
    assert pool.result(id) == sorted(calls) == sorted(pool.progress(id)) == list(range(20))


@pytest.mark.parametrize(
    "make",
    [
        lambda: Worker(""),
        lambda: Worker("a", concurrency=0),
        lambda: Worker("a", lease=-1),
        lambda: Worker("a").handler(lambda data: data),  # type: ignore[type-var]
        lambda: Worker("a").run(),
    ],
)
def test_bad_options_are_refused_at_once(make: Any) -> None:
    with pytest.raises(MeshError, match="ERR_CONFIG"):
        make()
