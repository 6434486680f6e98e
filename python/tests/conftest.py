"""Fixtures with real nodes. Get their classes with `from cluster import Cluster, Proxy, until`."""

import uuid
from collections.abc import Iterator

import httpx
import pytest
from cluster import PATIENCE_SECONDS, Cluster, Proxy
from workers import Pool


@pytest.fixture(scope="session")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("voter"))
    yield cluster
    cluster.close()


@pytest.fixture
def cluster(shared_cluster: Cluster) -> Cluster:
    """The session's mesh, with a voter and two running `gateways`. A test may `stop()`, `kill()` and `start()` them."""
    shared_cluster.repair()
    return shared_cluster


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """The rules for handlers hold on both transports."""
    if metafunc.module.__name__ in ("test_worker", "test_worker_moves") and "transport" in metafunc.fixturenames:
        metafunc.parametrize("transport", ["channel", "routes"])


@pytest.fixture
def transport() -> str:
    return "channel"


@pytest.fixture
def proxy(cluster: Cluster, transport: str) -> Iterator[Proxy]:
    """This test's round-robin proxy in front of the cluster's gateways, with `url`, `requests` and `fault`."""
    proxy = Proxy(cluster.urls)
    proxy.passes_channels = transport == "channel"
    yield proxy
    proxy.close()


@pytest.fixture
def http(proxy: Proxy) -> Iterator[httpx.Client]:
    """A plain client of the proxy, which repeats nothing."""
    with httpx.Client(base_url=proxy.url, trust_env=False, timeout=PATIENCE_SECONDS) as client:
        yield client


@pytest.fixture
def agent() -> str:
    """An agent name that no other test uses."""
    return f"agent-{uuid.uuid4().hex[:12]}"


@pytest.fixture(autouse=True)
def without_user_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps the tests away from a developer's own mesh."""
    monkeypatch.delenv("MESH_URL", raising=False)
    monkeypatch.delenv("MESH_TOKEN", raising=False)


@pytest.fixture
def pool(agent: str, http: httpx.Client) -> Iterator[Pool]:
    """Workers of `agent` behind the proxy, which stop at the end of the test."""
    pool = Pool(agent, http)
    yield pool
    pool.close()
