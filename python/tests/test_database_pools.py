"""Plain handlers that wait share a small pool of PostgreSQL connections with their children."""

import importlib.util
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from cluster import PATIENCE_SECONDS, Proxy, until
from workers import Pool

from phoenix_mesh import Mesh, MeshError

__test__ = importlib.util.find_spec("psycopg_pool") is not None
if __test__:
    psycopg = importlib.import_module("psycopg")

PARENTS = 20


@pytest.fixture(scope="module")
def database() -> Iterator[str]:
    """The folder of a server's socket."""
    programs = Path(sys.executable).resolve().parent
    # PostgreSQL refuses to run as root.
    options: dict[str, Any] = {"user": 65534 if os.getuid() == 0 else None, "cwd": "/", "stdout": subprocess.DEVNULL}
    with tempfile.TemporaryDirectory() as folder:
        os.chown(folder, options["user"] or -1, -1)
        subprocess.run([programs / "initdb", "-D", folder, "-U", "test", "-A", "trust", "-N"], check=True, **options)
        with subprocess.Popen([programs / "postgres", "-D", folder, "-k", folder, "-h", "", "-F"], **options) as server:
            try:
                ready = [str(programs / "pg_isready"), "-h", folder, "-U", "test", "-d", "postgres"]
                until("PostgreSQL", lambda: subprocess.run(ready, **options).returncode == 0)
                with psycopg.connect(host=folder, user="test", dbname="postgres") as connection:
                    connection.execute("create table notes (id serial primary key, text text)")
                    connection.execute("insert into notes (text) values ('first'), ('second')")
                yield folder
            finally:
                server.send_signal(3)


DJANGO = """
import sys, threading
import django
from django.conf import settings
from django.db import connection, models, transaction
from django.db.models.functions import Now
from phoenix_mesh import Worker

database = {"ENGINE": "django.db.backends.postgresql", "HOST": sys.argv[2], "USER": "test", "NAME": "postgres"}
settings.configure(DATABASES={"default": {**database, "OPTIONS": {"pool": True}}})
django.setup()
worker, started = Worker(sys.argv[1]), []

class Note(models.Model):
    text = models.TextField()
    class Meta:
        app_label, db_table = "test", "notes"

def ask(sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.description and cursor.fetchone()[0]

@worker.handler
def read(data, job):
    if data and len(started) < data:
        job.postpone(0.05)
    return Note.objects.get(id=1).text

@worker.handler
def run(parents, job):
    before = Note.objects.get(id=1).text
    started.append(job.id)
    return [before, job.child("read", sys.argv[1], parents, type="read"), Note.objects.get(id=1).text]

@worker.handler
def pinned(data, job):
    def is_kept():
        job.child("read", sys.argv[1], type="read")
        return connection.connection is not None

    kept = {}
    with transaction.atomic():
        note = Note.objects.create(text="undone")
        kept["transaction"] = is_kept() and Note.objects.filter(id=note.id).exists()
        transaction.set_rollback(True)
    kept["after the transaction"] = is_kept() or Note.objects.filter(id=note.id).exists()
    kept["iterator"] = all([is_kept() for _ in Note.objects.filter(id__lt=3).iterator(chunk_size=1)])
    kept["after the iterator"] = is_kept()
    uses = {
        "setting": lambda: ask("set app.tenant = 'a'"),
        "function": lambda: connection.cursor().callproc("pg_advisory_lock", [1]),
        "driver": lambda: connection.connection.execute("select 1").close(),
        "raw query": lambda: list(Note.objects.raw("select id, set_config('app.tenant', 'a', false) from notes")),
        "after functions of the ORM": lambda: list(Note.objects.annotate(at=Now()).order_by("?")),
    }
    for name, use in uses.items():
        Note.objects.count()
        use()
        kept[name] = is_kept()
        connection.close()
    Note.objects.count()
    job.sleep("pause", 0)
    kept["after a sleep"] = connection.connection is not None
    return kept

@worker.handler
def timed(hangs, job):
    with transaction.atomic():
        own = ask("select txid_current()")
        if hangs:
            job.step("outer", lambda: job.step("hang", threading.Event().wait, timeout=0.1))
        return job.step("ask", ask, "select txid_current()", timeout=60) == own

worker.run()
"""


@pytest.fixture
def django_worker(pool: Pool, proxy: Proxy, database: str) -> Iterator[None]:
    env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(Path(__file__).parents[1])}
    with subprocess.Popen([sys.executable, "-c", DJANGO, pool.agent, database], env=env) as process:
        try:
            assert pool.result(pool.submit(type="read")) == "first"
            yield
        finally:
            process.kill()


@pytest.mark.usefixtures("django_worker")
def test_waiting_parents_share_the_pool_of_django(pool: Pool) -> None:
    ids = [pool.submit(PARENTS, maxRetries=0) for _ in range(PARENTS)]
    assert [pool.result(id) for id in ids] == [["first"] * 3] * PARENTS


@pytest.mark.usefixtures("django_worker")
def test_a_parent_keeps_a_connection_of_django_that_has_state(pool: Pool) -> None:
    kept = pool.result(pool.submit(type="pinned", maxRetries=0))
    assert kept == {name: not name.startswith("after") for name in kept}


@pytest.mark.usefixtures("django_worker")
def test_a_step_with_a_timeout_stays_in_the_transaction_of_a_request(pool: Pool, proxy: Proxy) -> None:
    with Mesh(proxy.url) as mesh:
        with pytest.raises(MeshError, match="still holds the thread"):
            mesh.request(pool.agent, True, type="timed", timeout=PATIENCE_SECONDS)
        assert mesh.request(pool.agent, False, type="timed", timeout=PATIENCE_SECONDS) is True
