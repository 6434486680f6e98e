"""Discovery, lists of jobs, schedules and limits, with both clients."""

from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest
from clients import AGENT, Connect, Letter, error_from, once
from cluster import Node, Proxy

from phoenix_mesh import Mesh

pytest_plugins = ["clients"]


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A mesh in which the caller "guest" may only ask for prices. Each caller's token is its name, repeated."""
    rules = [
        {"effect": "allow", "action": "*", "from": "*", "to": "*"},
        {"effect": "deny", "action": "admin", "from": "guest", "to": "*"},
        {"effect": "deny", "action": "*", "from": "guest", "to": AGENT},
        *(
            {"effect": "deny", "action": one, "from": "guest", "to": "shop", "type": "restock"}
            for one in ("send", "request")
        ),
    ]
    http2 = {"listen": "127.0.0.1:0", "tokens": {name: name * 8 for name in ("owner", "guest")}}
    options = {"dataDir": str(tmp_path_factory.mktemp("guarded")), "controlPlane": {"expect": 1}, "authority": rules}
    node = Node({**options, "transports": {"http2": http2}}, Path(__file__).with_name("agents.ts"))
    try:
        yield node.listening()
    finally:
        node.kill()


def test_discovery_describes_agents_and_their_schemas(mesh: Mesh, agent: str) -> None:
    [shop] = mesh.discover(tag="retail")
    assert (shop.name, shop.description, shop.tags, shop.instances) == ("shop", "Sells tea.", ["retail"], 1)
    assert {one.type: (one.kind, one.description, one.input, one.output) for one in shop.operations} == {
        "price": ("request", "Quotes a price.", {"type": "string"}, {"type": "number"}),
        "restock": ("message", None, None, None),
    }
    assert mesh.discover(type="price") == mesh.discover(name="shop", details=["price"]) == [shop]
    assert {one.name for one in mesh.discover(name=["shop", AGENT, agent])} == {"shop", AGENT}
    assert shop in mesh.discover()
    assert mesh.discover(name=agent) == mesh.discover(name=[]) == []
    assert error_from(lambda: mesh.discover(tag="x" * 256)).code == "ERR_CONFIG"


def test_discovery_follows_the_access_rules(connect: Connect, guarded: Node) -> None:
    [shop] = connect(guarded.url, "guest" * 8).discover()
    assert (shop.name, [one.type for one in shop.operations]) == ("shop", ["price"])
    assert {one.name for one in connect(guarded.url, "owner" * 8).discover()} == {"shop", AGENT}


def test_a_list_filters_jobs_and_reads_every_page(mesh: Mesh, proxy: Proxy, agent: str) -> None:
    ids = [mesh.submit(agent, type="any", id=f"{n % 2}-{n}", tenant=f"t{n % 3}").id for n in range(103)][::-1]
    mesh.job(agent, ids[0]).cancel()

    def listed(**options: Any) -> list[str]:
        return [job.id for job in mesh.jobs.list(agent=agent, **options)]

    hour = timedelta(hours=1)
    assert listed() == listed(since=hour) == listed(until=datetime.now(timezone.utc) + hour) == ids
    assert listed(until=hour) == listed(type="other") == []
    assert listed(state="cancelled") == ids[:1]
    assert listed(id_prefix="0-", tenant="t0") == ids[::6]
    assert listed(after=next(mesh.jobs.list(agent=agent)).cursor) == ids[1:]
    [counts] = [one for one in mesh.jobs.counts() if one.agent == agent]
    assert (counts.waiting, counts.cancelled, counts.failed) == (102, 1, 0)
    parent = mesh.submit(AGENT, type="parent")
    parent.result()
    assert [child.type for child in mesh.jobs.list(parent=parent)] == ["echo"]


def test_a_schedule_is_declared_read_run_and_deleted(mesh: Mesh, proxy: Proxy, text: str) -> None:
    name, letter = f"a/{text}", Letter("Zoë", datetime(2030, 1, 2, tzinfo=timezone.utc))
    options: dict[str, Any] = {"cron": "0 2 1 1 *", "timezone": "Asia/Tokyo", "agent": AGENT, "type": "echo"}
    once(proxy, "PUT", "lose")
    declared = mesh.jobs.schedule(name, **options, data=letter, ttl=60, retry_for=timedelta(1), budget={"my_tokens": 5})
    assert declared.next_at and (declared.next_at.month, declared.next_at.hour, declared.last_at) == (12, 17, None)
    assert declared in mesh.jobs.schedules()
    job = mesh.jobs.run_schedule(name)
    assert (job.result(Letter), job.get().raw["budget"]) == (letter, {"my_tokens": 5})
    read = mesh.jobs.get_schedule(name)
    assert (read.last_job, read.data["name"]) == (job.id, "Zoë")
    once(proxy, "/run", "lose")
    assert error_from(lambda: mesh.jobs.run_schedule(name)).status == 502
    once(proxy, "DELETE", "lose")
    assert [mesh.jobs.unschedule(name) for _ in range(2)] == [True, False]
    assert error_from(lambda: mesh.jobs.get_schedule(name)).code == "ERR_NO_JOB"
    assert "cron" in error_from(lambda: mesh.jobs.schedule(name, cron="often", agent=AGENT)).message


def test_an_admin_sets_lists_and_removes_limits(connect: Connect, guarded: Node) -> None:
    jobs = connect(guarded.url, "owner" * 8).jobs
    assert [jobs.limit(resource="tokens", rate=400_000, per=60) for _ in range(2)] == [True, False]
    assert jobs.limit(agent=AGENT, tenant="*", concurrency=5)
    assert {(one.agent, one.tenant, one.resource, one.concurrency, one.rate, one.per) for one in jobs.limits()} == {
        (None, None, "tokens", None, 400_000, 60),
        (AGENT, "*", None, 5, None, None),
    }
    assert error_from(lambda: connect(guarded.url, "guest" * 8).jobs.unlimit(resource="tokens")).code == "ERR_FORBIDDEN"
    assert [jobs.unlimit(resource="tokens") for _ in range(2)] == [True, False]
    assert jobs.unlimit(agent=AGENT, tenant="*")
    assert jobs.limits() == []


def test_bad_input_is_refused_without_a_request(mesh: Mesh, proxy: Proxy) -> None:
    loose: Any = mesh
    for name, call in {
        "tags": lambda: loose.discover(tags=["a"]),
        "idPrefix": lambda: loose.jobs.list(idPrefix="a"),
        "`since`": lambda: loose.jobs.list(since=1_900_000_000),
        "time zone": lambda: mesh.jobs.list(until=datetime(2030, 1, 1)),
        "several states": lambda: loose.jobs.list(state=["failed", "cancelled"]),
        "`parent`": lambda: loose.jobs.list(parent="order-7"),
        "`cron`": lambda: loose.jobs.schedule("a", agent=AGENT),
        "delay": lambda: loose.jobs.schedule("a", cron="* * * * *", agent=AGENT, delay=1),
        "`ttl`": lambda: mesh.jobs.schedule("a", cron="* * * * *", agent=AGENT, ttl=-1),
        "`per`": lambda: loose.jobs.limit(agent=AGENT, rate=1, per="1m"),
        "rate": lambda: loose.jobs.unlimit(agent=AGENT, rate=1),
    }.items():
        error = error_from(call)
        assert error.code == "ERR_CONFIG" and name in error.message
    assert proxy.requests == []
