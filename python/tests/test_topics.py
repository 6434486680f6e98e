"""Subscriptions of both clients, against real gateways behind a round-robin proxy."""

import asyncio
import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from typing import Any

import pytest
from clients import AGENT, Letter, error_from, once
from cluster import PATIENCE_SECONDS, Cluster, Proxy, until

from phoenix_mesh import AsyncMesh, Mesh, MeshError, MeshTimeout, _call, _topics
from phoenix_mesh._events import HEARTBEAT_SECONDS, Event
from phoenix_mesh.subscription import Subscription

pytest_plugins = ["clients"]


def take(subscription: Subscription[Any], count: int) -> list[Any]:
    return [one.data for one in itertools.islice(subscription, count)]


def test_a_subscription_gets_what_is_published_after_it_returns(mesh: Mesh, text: str) -> None:
    mesh.publish(f"{text}.early", 0)
    subscription = mesh.subscribe(f"{text}.>", timeout=PATIENCE_SECONDS)
    for data in (None, "", "a\u2028b", False, b"\x00\xff", {"$date": 1}, {"$$set": {"__proto__": 1}}, "x" * 200_000):
        mesh.publish(f"{text}.eu.new", data)
        assert take(subscription, 1) == [data]
    mesh.publish(f"{text}.paid", 1, id="m1", type="payment", subject="order-7", durable="replicated")
    one = next(subscription)
    assert (one.topic, one.id, one.type, one.event["subject"]) == (f"{text}.paid", "m1", "payment", "order-7")
    subscription.close()
    assert list(subscription) == []


def test_values_beyond_json_arrive_as_in_a_reply(mesh: Mesh, text: str) -> None:
    subscription = mesh.subscribe(text, timeout=PATIENCE_SECONDS)
    reply = mesh.request(AGENT, text, type="exotic")
    assert take(subscription, 1) == [reply]


def test_data_that_does_not_fit_is_reported_and_skipped(
    mesh: Mesh, text: str, caplog: pytest.LogCaptureFixture
) -> None:
    def stop(error: MeshError) -> None:
        raise error

    letter = Letter("Zoë", datetime(2030, 1, 2, tzinfo=timezone.utc))
    logging, raising = (mesh.subscribe(text, returns=Letter, on_error=one, timeout=60) for one in (None, stop))
    mesh.publish(text, {"name": "Ada"}, id="bad", durable="replicated")
    mesh.publish(text, letter, durable="replicated")
    error = error_from(lambda: next(raising))
    assert (error.code, error.problem["event"]["data"]) == ("ERR_VALIDATION", {"name": "Ada"})
    assert take(logging, 1) == take(raising, 1) == [letter]
    assert ['"bad"' in message and "sent" in message for message in caplog.messages] == [True]


def test_a_subscription_outlasts_a_deployment_and_a_crash(
    mesh: Mesh, cluster: Cluster, proxy: Proxy, text: str
) -> None:
    first, second = cluster.gateways
    proxy.backends = [first.url]
    errors: list[MeshError] = []
    subscription = mesh.subscribe(text, on_error=errors.append, timeout=PATIENCE_SECONDS)
    proxy.backends = cluster.urls
    # It has had no publication before the first gateway stops.
    cluster.stop(first)
    for number in range(5):
        mesh.publish(text, number, durable="replicated")
    assert take(subscription, 2) == [0, 1]
    cluster.start()
    cluster.kill(second)
    for number in range(5, 10):
        mesh.publish(text, number, durable="replicated")
    # The voter's own log has this one, and it is not ordered against the replicated ones.
    mesh.request(AGENT, text, type="exotic", durable="replicated")
    assert [one for one in take(subscription, 9) if isinstance(one, int)] == list(range(2, 10))
    # Whether the first gateway had publications of its own is unknown.
    assert {error.code for error in errors} == {"ERR_GAP"}


def test_repeats_after_a_resume_are_dropped(mesh: Mesh, text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # A stale id makes the gateway repeat everything, as it does for a publisher that an id has no room for.
    real = _topics.TopicReader._take

    def forgetful(reader: _topics.TopicReader, event: Event) -> Any:
        return real(reader, event._replace(id=reader._last_id or event.id))

    monkeypatch.setattr(_topics.TopicReader, "_take", forgetful)
    subscription = mesh.subscribe(text, timeout=3)
    for data in ("a", "a"):
        mesh.publish(text, data, durable="replicated")
    assert take(subscription, 2) == ["a", "a"]
    assert isinstance(error_from(lambda: next(subscription)), MeshTimeout)
    mesh.publish(text, "b", durable="replicated")
    assert take(subscription, 1) == ["b"]


def test_a_subscription_continues_after_an_outage_has_ended_its_loop(
    mesh: Mesh, proxy: Proxy, text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    once(proxy, "/topics", "cut")
    subscription = mesh.subscribe(text)
    assert len(proxy.requests) == 2
    mesh.publish(text, 1, durable="replicated")
    assert take(subscription, 1) == [1]
    monkeypatch.setattr(_call, "OUTAGE_SECONDS", 0.1)
    proxy.fault = lambda _request: "refuse"
    subscription._reader.interrupt()
    assert error_from(lambda: next(subscription)).status == 502
    proxy.fault = lambda _request: None
    mesh.publish(text, 2, durable="replicated")
    assert take(subscription, 1) == [2]


def test_bad_input_fails_the_call_and_not_the_loop(mesh: Mesh) -> None:
    async def report(_error: MeshError) -> None: ...

    assert error_from(lambda: mesh.subscribe("a.>.b")).code == "ERR_INVALID_TOPIC"
    for call in (lambda: mesh.subscribe(""), lambda: mesh.subscribe("a", on_error=report)):
        assert error_from(call).code == "ERR_CONFIG"


def test_another_thread_can_end_the_loop(proxy: Proxy, text: str) -> None:
    with ThreadPoolExecutor() as pool, Mesh(proxy.url) as mesh:
        subscription = mesh.subscribe(text)
        loop = pool.submit(list, subscription)
        until("the read", subscription._reading.locked)
        start = time.monotonic()
    assert loop.result() == []
    assert time.monotonic() - start < HEARTBEAT_SECONDS / 2


def test_a_cancelled_wait_loses_nothing_and_another_task_can_end_the_loop(proxy: Proxy, text: str) -> None:
    async def main() -> None:
        async with AsyncMesh(proxy.url) as mesh, await mesh.subscribe(text) as subscription:
            for number in range(3):
                with pytest.raises(asyncio.TimeoutError):
                    await asyncio.wait_for(anext(subscription), 0.01)
                await mesh.publish(text, number)
                assert (await anext(subscription)).data == number
            waiting = asyncio.ensure_future(anext(subscription, "ended"))
            await asyncio.sleep(0)
        assert await waiting == "ended"

    asyncio.run(main())
    assert sum(one.startswith("GET") for one in proxy.requests) == 1
