"""Both clients, against real gateways behind a round-robin proxy."""

import asyncio
import inspect
import logging
import os
import socket
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any

import pytest
from clients import AGENT, Connect, Letter, error_from, once
from cluster import Cluster, Fault, Node, Proxy, until
from provider import Provider

from phoenix_mesh import (
    AsyncJobHandle,
    AsyncMesh,
    JobFailed,
    JobHandle,
    JobUpdate,
    Mesh,
    MeshError,
    MeshTimeout,
    _call,
    _job_calls,
)
from phoenix_mesh.async_client import AsyncJobs
from phoenix_mesh.client import Jobs

pytest_plugins = ["clients"]


def progress_in(updates: list[JobUpdate]) -> list[Any]:
    return [update.progress for update in updates if update.kind == "progress"]


def counted(mesh: Mesh, text: str) -> int:
    return mesh.request(AGENT, text, type="counted", returns=int)


def test_a_job_has_a_typed_result_and_a_record(mesh: Mesh) -> None:
    letter = Letter("Zoë", datetime(2030, 1, 2, tzinfo=timezone.utc))
    job = mesh.submit(AGENT, letter, type="echo", tenant="acme", budget={"tokens": 5}, ttl=timedelta(hours=1))
    assert job.result(Letter) == letter
    record = mesh.job(AGENT, job.id).get(data=True)
    assert (record.state, record.attempts, record.is_finished) == ("succeeded", 1, True)
    assert record.data == record.result == {"name": "Zoë", "sent": "2030-01-02T00:00:00+00:00"}
    assert (record.raw["tenant"], record.raw["budget"]) == ("acme", {"tokens": 5})
    assert abs(datetime.now(timezone.utc) - record.submitted_at) < timedelta(minutes=5)
    assert error_from(lambda: job.result(list[int])).code == "ERR_VALIDATION"


@pytest.mark.parametrize("data", [None, "", "text", 0, False, b"\x00\xff", [], {"__proto__": 1, "$date": "\u2028"}])
def test_data_arrives_unchanged(mesh: Mesh, data: object) -> None:
    assert mesh.submit(AGENT, data, type="echo").result() == data
    assert mesh.request(AGENT, data, type="echo") == data


def test_an_id_may_be_any_text_and_makes_one_job(mesh: Mesh, text: str) -> None:
    for id in (f"a/b c+?#%41é{text}", ".", ".."):
        assert mesh.submit(AGENT, id, type="echo", id=id).result() == id
    assert [mesh.submit(AGENT, 1, type="echo", id=text).is_duplicate for _ in range(2)] == [False, True]
    assert error_from(lambda: mesh.submit(AGENT, 2, type="echo", id=text)).code == "ERR_ID_REUSED"


def test_times_are_in_seconds(mesh: Mesh, text: str) -> None:
    at = datetime.now(timezone(timedelta(hours=5))).replace(microsecond=0) + timedelta(days=1)
    assert mesh.submit(AGENT, type="echo", at=at).get().due_at == at
    first = mesh.submit(AGENT, type="echo", delay=3600, key=text)
    record = first.get()
    assert record.due_at and abs(record.due_at - record.submitted_at - timedelta(hours=1)) < timedelta(seconds=20)
    skipped = mesh.submit(AGENT, type="echo", key=text, on_key="skip")
    assert (skipped.id, skipped.is_duplicate) == (first.id, True)


def test_a_failed_job_raises_its_error_and_can_be_retried(mesh: Mesh, text: str) -> None:
    job = mesh.submit(AGENT, text, type="fail", max_retries=0)
    error = error_from(job.result)
    assert isinstance(error, JobFailed)
    assert (error.name, error.code, error.message, error.retryable) == ("RangeError", "E_RANGE", "failure 1", False)
    assert not job.cancel()
    assert job.retry(discard_steps=True, budget={"tokens": 9})
    assert error_from(job.result).message == "failure 2"
    assert not mesh.submit(AGENT, text, type="fail", id=job.id, rerun=True).is_duplicate
    assert error_from(job.result).message == "failure 3"


def test_a_job_can_be_cancelled(mesh: Mesh) -> None:
    job = mesh.submit(AGENT, [None], type="script")
    assert (job.retry(), job.cancel(), job.cancel()) == (False, True, False)
    error = error_from(job.result)
    assert (type(error), error.code) == (JobFailed, "ERR_ABORTED")


def test_a_record_has_the_notifications_that_no_wait_took(mesh: Mesh) -> None:
    job = mesh.submit(AGENT, [None], type="script")
    job.notify("other", {"text": "late"}, id="m1")
    job.cancel()
    assert job.get().unread == []
    assert [(one["id"], one["data"]) for one in job.get(steps=True).unread] == [("m1", {"text": "late"})]


def test_an_unknown_job_is_an_error(mesh: Mesh, text: str) -> None:
    job = mesh.job(AGENT, text)
    calls = (job.get, job.result, job.cancel, job.retry, lambda: job.notify("x"), lambda: list(job.watch()))
    assert {error_from(call).code for call in calls} == {"ERR_NO_JOB"}


def test_a_timeout_leaves_the_job_running(mesh: Mesh) -> None:
    job = mesh.submit(AGENT, [None], type="script")
    for call in (lambda: job.result(timeout=0.3), lambda: list(job.watch(timeout=0.3))):
        start = time.monotonic()
        assert isinstance(error_from(call), MeshTimeout)
        assert 0.25 < time.monotonic() - start < 10
    assert job.notify("next", {"ok": True}) == "stored"
    assert job.result() == [{"ok": True}]
    assert job.notify("next") == "finished"


def test_waiting_for_an_agent_without_workers_warns_once(
    mesh: Mesh, agent: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_job_calls, "POLL_SECONDS", 0.05)
    job = mesh.submit(agent, type="any")
    error_from(lambda: job.result(timeout=1))
    assert [agent in message for message in caplog.messages] == [True]


def test_a_call_does_not_log_its_requests(
    mesh: Mesh, proxy: Proxy, agent: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_job_calls, "POLL_SECONDS", 0.01)
    job = mesh.submit(AGENT, type="echo", delay=0.3)
    caplog.set_level(logging.INFO, "httpx")
    for call in (job.result, lambda: list(job.watch()), lambda: mesh.subscribe(agent)):
        caplog.clear()
        proxy.requests.clear()
        proxy.fault = lambda _request: "refuse" if len(proxy.requests) < 4 else None
        call()
        assert len(proxy.requests) >= 4
        assert [one.name for one in caplog.records].count("httpx") == 0


def test_a_lost_answer_does_not_repeat_a_submission_or_a_notification(mesh: Mesh, proxy: Proxy, text: str) -> None:
    once(proxy, "POST", "lose")
    job = mesh.submit(AGENT, text, type="count")
    assert proxy.requests[0] == proxy.requests[1]
    assert (job.is_duplicate, job.result(), counted(mesh, text)) == (False, 1, 1)
    job = mesh.submit(AGENT, [None, None], type="script")
    once(proxy, "/notify", "lose")
    assert [job.notify("next", 1), job.notify("next", 2, id="b")] == ["stored", "stored"]
    assert job.result() == [1, 2]


@pytest.mark.parametrize("fault", ["lose", "refuse"])
def test_a_failed_request_restarts_or_cancels_a_job_once(
    mesh: Mesh, cluster: Cluster, proxy: Proxy, text: str, fault: Fault
) -> None:
    job = mesh.submit(AGENT, text, type="fail", max_retries=0)
    error_from(job.result)
    with Mesh(cluster.urls[0]) as direct:
        for count, restart in (
            (2, job.retry),
            (3, lambda: mesh.submit(AGENT, text, type="fail", id=job.id, rerun=True)),
        ):
            # The job has failed again by the time the client asks again.
            once(proxy, "POST", fault, lambda: error_from(direct.job(AGENT, job.id).result))
            assert restart()
            assert error_from(job.result).message == f"failure {count}"
    job = mesh.submit(AGENT, [None], type="script")
    once(proxy, "/cancel", fault)
    assert job.cancel()


def test_watch_resumes_a_broken_stream(mesh: Mesh, proxy: Proxy) -> None:
    values = ["a\u2028b\x85c", "x" * 200_000, *range(20)]
    job = mesh.submit(AGENT, values, type="script")
    job.result()
    faults: list[Fault] = ["cut", "refuse", "cut", "lose", "cut"]
    proxy.fault = lambda _request: faults.pop() if faults else None
    updates = list(job.watch())
    assert (progress_in(updates), faults) == (values, [])
    assert [update.state for update in updates if update.kind == "state"] == ["succeeded"]
    assert progress_in(list(job.watch(after=updates[-3].sequence))) == [19]


def test_calls_outlast_a_deployment_and_a_crash(cluster: Cluster, proxy: Proxy) -> None:
    async def follow(id: str) -> tuple[list[JobUpdate], Any]:
        async with AsyncMesh(proxy.url) as mesh:
            return [update async for update in mesh.job(AGENT, id).watch()], await mesh.job(AGENT, id).result()

    with Mesh(proxy.url) as mesh, ThreadPoolExecutor() as pool:
        job = mesh.submit(AGENT, [1, 2, None, 3, None, 4], type="script")
        try:
            watched, result = pool.submit(list, job.watch()), pool.submit(job.result, list[str])
            followed = pool.submit(asyncio.run, follow(job.id))
            until("the streams", lambda: sum("/events" in one for one in proxy.requests) == 2)
            old = list(cluster.gateways)
            cluster.stop(old[0])
            job.notify("next", "a")
            cluster.kill(old[1])
            notified = pool.submit(job.notify, "next", "b")
            cluster.start()
            assert notified.result() == "stored"
            assert result.result() == followed.result()[1] == ["a", "b"]
        finally:
            job.cancel()
        for updates in (watched.result(), followed.result()[0]):
            assert progress_in(updates) == [1, 2, 3, 4]
            assert updates[-1].kind == "state" and updates[-1].job.result == ["a", "b"]


def test_only_safe_calls_are_repeated(mesh: Mesh, proxy: Proxy, text: str) -> None:
    calls: list[Callable[..., object]] = [
        lambda data, **options: mesh.request(AGENT, data, type="count", **options),
        lambda data, **options: mesh.send(AGENT, data, type="tally", **options),
        lambda data, **options: mesh.publish("python.news", data, **options),
    ]
    for index, call in enumerate(calls):
        plain, durable = f"{text}-{index}", f"{text}-{index}-durable"
        once(proxy, "POST", "lose")
        with pytest.raises(MeshError) as caught:
            call(plain)
        assert (caught.value.code, caught.value.status, caught.value.retryable) == ("ERR_HTTP", 502, True)
        once(proxy, "POST", "lose")
        assert call(durable, durable="replicated")
        for data in (plain, durable):
            assert until("the handler", lambda: counted(mesh, data)) == 1  # noqa: B023
    once(proxy, "POST", "lose")
    assert mesh.request(AGENT, text, type="count", idempotent=True) == 2


def test_a_request_fails_with_the_error_of_its_handler(mesh: Mesh, proxy: Proxy, agent: str, text: str) -> None:
    error = error_from(lambda: mesh.request(AGENT, text, type="fail", idempotent=True))
    assert (type(error), str(error), error.status) == (MeshError, "E_RANGE: failure 1", 500)
    error = error_from(lambda: mesh.request(AGENT, text, type="hang", idempotent=True, timeout=0.2))
    assert isinstance(error, MeshTimeout)
    assert error_from(lambda: mesh.request(agent, type="echo")).code == "ERR_NO_RESPONDERS"
    assert len(proxy.requests) == 3


def test_a_message_has_a_receipt_and_a_timeout(mesh: Mesh, text: str) -> None:
    assert mesh.send(AGENT, text, type="tally", id=text).items() >= {"id": text, "status": "delivered"}.items()
    assert isinstance(error_from(lambda: mesh.send(AGENT, type="slow", timeout=0.2)), MeshTimeout)


def test_a_stream_yields_its_parts_until_it_fails_or_is_closed(mesh: Mesh, proxy: Proxy, text: str) -> None:
    assert list(mesh.stream(AGENT, ["a\u2028", "", "c"], type="parts", returns=str)) == ["a\u2028", "", "c"]
    parts = mesh.stream(AGENT, ["a", "fail"], type="parts")
    assert (next(parts), error_from(lambda: next(parts)).message) == ("a", "no more parts")
    parts = mesh.stream(AGENT, ["a", f"hang-{text}"], type="parts")
    assert next(parts) == "a"
    parts.close()
    until("the cancellation", lambda: counted(mesh, f"hang-{text}"))
    once(proxy, "POST", "cut")
    error = error_from(lambda: list(mesh.stream(AGENT, ["a", "hang"], type="parts", idempotent=True)))
    assert error.code == "ERR_LINK_CLOSED"


def test_a_request_that_a_draining_gateway_refuses_goes_to_another(cluster: Cluster, proxy: Proxy, text: str) -> None:
    draining = cluster.gateways[0]
    with Mesh(draining.url) as direct, Mesh(proxy.url) as mesh:
        parts = direct.stream(AGENT, ["a", "hang"], type="parts", timeout=60)
        next(parts)
        draining.process.terminate()

        def was_repeated() -> bool:
            before = len(proxy.requests)
            assert mesh.request(AGENT, text, type="echo") == text
            return len(proxy.requests) > before + 1

        until("a refusal", was_repeated)
        parts.close()
    cluster.remove(draining)


def test_an_outage_ends_a_call_in_time(mesh: Mesh, proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_call, "OUTAGE_SECONDS", 0.1)
    proxy.fault = lambda _request: "refuse"
    job = mesh.job(AGENT, "any")
    assert [error_from(call).status for call in (job.result, job.retry, lambda: list(job.watch()))] == [502] * 3
    start = time.monotonic()
    error = error_from(lambda: mesh.submit(AGENT, id="order-7", timeout=0.5))
    assert isinstance(error, MeshTimeout) and "order-7" in error.message and "502" in error.message
    assert time.monotonic() - start >= 0.5


def test_a_wrong_or_silent_address_is_an_error(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_call, "FIRST_CONTACT_SECONDS", 0.1)
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        error = error_from(lambda: connect(url).submit(AGENT))
        assert error.code == "ERR_PEER_UNREACHABLE" and url in error.message
        server.listen()
        assert isinstance(error_from(lambda: connect(url).job(AGENT, "1").result(timeout=0.1)), MeshTimeout)


def test_a_server_that_never_answers_in_http_is_soon_an_error(
    connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_call, "FIRST_CONTACT_SECONDS", 0.1)
    with Provider() as server:
        start = time.monotonic()
        assert error_from(lambda: connect(server.url).submit(AGENT)).code == "ERR_LINK_CLOSED"
        assert time.monotonic() - start < _call.OUTAGE_SECONDS / 2
        server.shutdown()


def test_bad_input_is_refused_without_a_request(mesh: Mesh, proxy: Proxy) -> None:
    loose: Any = mesh
    for name, call in {
        "maxRetries": lambda: loose.submit(AGENT, maxRetries=1),
        "delay": lambda: loose.request(AGENT, delay=1),
        "`delay`": lambda: mesh.submit(AGENT, delay=-1),
        "`timeout`": lambda: loose.job(AGENT, "1").result(timeout="5"),
        "time zone": lambda: mesh.submit(AGENT, at=datetime(2030, 1, 1)),
        "The id": lambda: loose.job(AGENT, 7),
        "The agent": lambda: mesh.send(""),
        "`after`": lambda: list(mesh.job(AGENT, "1").watch(after=-1)),
    }.items():
        error = error_from(call)
        assert error.code == "ERR_CONFIG" and name in error.message
    assert "data.n[0]" in error_from(lambda: mesh.submit(AGENT, {"n": [float("nan")]})).message
    assert proxy.requests == []


def test_data_that_is_too_large_is_refused_at_once(connect: Connect, cluster: Cluster) -> None:
    error = error_from(lambda: connect(cluster.urls[0]).submit(AGENT, bytes(40_000_000), type="echo", timeout=30))
    assert error.code == "ERR_MESSAGE_TOO_LARGE"


def test_the_environment_gives_the_url_and_token(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    node = Node({"transports": {"http2": {"listen": "127.0.0.1:0", "tokens": {"shop": text}}}})
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        try:
            monkeypatch.setenv("MESH_URL", node.listening().url)
            monkeypatch.setenv("MESH_TOKEN", f"{text}\n")
            monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{unused.getsockname()[1]}")
            monkeypatch.setenv("no_proxy", "")
            with Mesh() as mesh, Mesh(token="wrong") as stranger:
                assert error_from(lambda: stranger.publish("news")).code == "ERR_UNTRUSTED"
                assert error_from(lambda: mesh.request("nobody")).status != 401
        finally:
            node.kill()


def test_a_path_prefix_is_kept(proxy: Proxy) -> None:
    with Mesh(f"{proxy.url}/mesh/") as mesh:
        error_from(mesh.job("a", "b").cancel)
    assert proxy.requests == ["POST /mesh/replicated/jobs/a/b/cancel"]


@pytest.mark.parametrize(
    "options",
    [
        {"url": "127.0.0.1:8080"},
        {"url": ""},
        {"url": "http://a:secret@127.0.0.1"},
        {"token": "secret\nb"},
        {"verify": "?"},
    ],
)
def test_bad_settings_are_refused_without_showing_secrets(options: dict[str, Any]) -> None:
    error = error_from(lambda: Mesh(**options))
    assert error.code == "ERR_CONFIG" and "secret" not in error.message


@pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore:.*fork.*:DeprecationWarning")
def test_a_client_works_in_later_event_loops_and_forked_processes(cluster: Cluster) -> None:
    shared = AsyncMesh(cluster.urls[0])
    assert [asyncio.run(shared.request(AGENT, n, type="echo")) for n in range(3)] == [0, 1, 2]
    with Mesh(cluster.urls[0]) as mesh:
        mesh.request(AGENT, type="echo")
        pid, is_right = os.fork(), False
        try:
            is_right = all(mesh.request(AGENT, [pid, n], type="echo", timeout=20) == [pid, n] for n in range(30))
        finally:
            if pid == 0:
                os._exit(not is_right)
        assert (is_right, os.waitpid(pid, 0)[1]) == (True, 0)


def test_cancelling_a_task_cancels_its_request(proxy: Proxy, text: str) -> None:
    async def main() -> None:
        async with AsyncMesh(proxy.url) as mesh:
            parts = mesh.stream(AGENT, ["a", f"hang-{text}"], type="parts", timeout=600)
            await anext(parts)
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(parts), 0.05)
            with Mesh(proxy.url) as other:
                await asyncio.to_thread(until, "the cancellation", lambda: counted(other, f"hang-{text}"))

    asyncio.run(main())


@pytest.mark.parametrize(("blocking", "twin"), [(Mesh, AsyncMesh), (JobHandle, AsyncJobHandle), (Jobs, AsyncJobs)])
def test_both_clients_take_the_same_arguments(blocking: type, twin: type) -> None:
    def methods(kind: type) -> object:
        return {name: inspect.signature(one).parameters for name, one in vars(kind).items() if name[0] != "_"}

    assert methods(blocking) == methods(twin)


if TYPE_CHECKING:
    from typing_extensions import assert_type

    async def results_are_typed(job: JobHandle, mesh: AsyncMesh) -> None:
        assert_type(job.result(Letter), Letter)
        assert_type(job.result(list[Letter]), list[Letter])
        assert_type(job.result(), Any)
        job.result(Letter | None)
        assert_type((await anext(await mesh.subscribe("a", returns=Letter))).data, Letter)
        assert_type(await mesh.request("a", type="b", returns=Letter), Letter)
        await mesh.submit("a", maxRetries=1)  # type: ignore[call-arg]
