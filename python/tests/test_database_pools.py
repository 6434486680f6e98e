"""Plain handlers that wait share a small pool of PostgreSQL connections with their children."""

import importlib.util
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from cluster import PATIENCE_SECONDS, Proxy, until
from test_threads import serving
from workers import Pool

from phoenix_mesh import Job, Mesh, MeshError, Worker

__test__ = importlib.util.find_spec("psycopg_pool") is not None
if __test__:
    psycopg, sqlalchemy, orm = map(importlib.import_module, ("psycopg", "sqlalchemy", "sqlalchemy.orm"))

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
    with connection.cursor():
        kept["cursor"] = is_kept()
    kept["after the cursors"] = is_kept()
    for sql in ("set app.tenant = 'a'", "select pg_advisory_lock(1)", "create temporary table own (n int)"):
        ask(sql)
        kept[sql] = is_kept()
        connection.close()
    ask("select 1")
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


class Note:
    id: Any
    text: Any


if __test__:
    orm.registry().map_imperatively(
        Note,
        sqlalchemy.Table(
            "notes",
            sqlalchemy.MetaData(),
            sqlalchemy.Column("id", sqlalchemy.Integer, primary_key=True),
            sqlalchemy.Column("text", sqlalchemy.Text),
        ),
    )


@pytest.fixture
def session(database: str) -> Iterator[Any]:
    url = f"postgresql+psycopg://test@/postgres?host={database}"
    engine = sqlalchemy.create_engine(url, pool_size=4, max_overflow=0)
    yield orm.scoped_session(orm.sessionmaker(engine))
    engine.dispose()


@pytest.fixture
def worker(pool: Pool, proxy: Proxy, session: Any) -> Worker:
    worker = Worker(pool.agent, url=proxy.url)

    @worker.around
    def remove_session(_: object) -> Iterator[Any]:
        try:
            yield session
        finally:
            session.remove()

    return worker


def test_waiting_parents_share_the_pool_of_sqlalchemy(pool: Pool, worker: Worker, session: Any) -> None:
    started: list[str] = []

    @worker.handler
    def read(_: None, job: Job) -> Any:
        if len(started) < PARENTS:
            job.postpone(0.05)
        return session.get(Note, 1).text

    @worker.handler
    def run(_: None, job: Job) -> list[Any]:
        note = session.get(Note, 1)
        started.append(job.id)
        texts = [job.child(name, pool.agent, type="read") + session.get(Note, 2).text for name in "ab"]
        return [note in session, vars(note)["text"], *texts]

    with serving(worker):
        ids = [pool.submit(maxRetries=0) for _ in range(PARENTS)]
        assert [pool.result(id) for id in ids] == [[True, "first", "firstsecond", "firstsecond"]] * PARENTS


def test_a_parent_keeps_a_transaction_of_sqlalchemy_that_has_state(
    pool: Pool, worker: Worker, session: Any, caplog: pytest.LogCaptureFixture
) -> None:
    notes = sqlalchemy.select(Note)
    uses: dict[str, Callable[[], Any]] = {
        "explicit": lambda: (session.begin(), session.scalars(notes).all()),
        "savepoint": lambda: (session.begin_nested(), session.scalars(notes).all()),
        "pending": lambda: (session.scalars(notes).all(), session.add(Note())),
        "changed": lambda: setattr(session.get(Note, 1), "text", "changed"),
        "flushed": lambda: (session.add(Note()), session.flush()),
        "statement": lambda: session.execute(sqlalchemy.text("update notes set text = 'changed'")),
        "row lock": lambda: session.scalars(notes.with_for_update()).all(),
        "setting": lambda: session.scalar(sqlalchemy.text("select set_config('app.tenant', 'a', true)")),
        "function": lambda: session.scalar(sqlalchemy.text("select nextval('notes_id_seq')")),
        "after a count": lambda: session.query(Note).filter(Note.id.in_([1, 2])).count(),
        "snapshot": lambda: session.connection(execution_options={"isolation_level": "REPEATABLE READ"}),
        "stream": lambda: session.scalars(notes.execution_options(yield_per=1)),
        "after a commit": lambda: (session.add(Note()), session.commit(), session.scalars(notes).all()),
    }

    @worker.handler
    def run(_: None, job: Job) -> dict[str, bool]:
        kept = {}
        for name, use in uses.items():
            held = use()
            job.sleep(name, 0)
            kept[name] = session().in_transaction()
            if name == "stream":
                held.close()
            session.rollback()
        return kept

    with serving(worker):
        assert pool.result(pool.submit(maxRetries=0)) == {name: not name.startswith("after") for name in uses}
    assert sum("has an open transaction" in one for one in caplog.messages) == 1
