"""A step's exception is classified by a node's rules, and comes back as the same kind of exception."""

import array
import asyncio
import base64
import builtins
import dataclasses
import errno
import importlib
import json
import pickle
import random
import re
import ssl
import subprocess
import threading
import traceback
import urllib.error
import zlib
from collections.abc import Callable
from typing import Any

import pydantic
import pytest
from javascript import in_javascript
from workers import Pool

from phoenix_mesh import Job, JobFailed, MeshError, MeshTimeout, TransientError
from phoenix_mesh._thrown import describe, restore


class Busy(Exception):
    def __init__(self, *, status_code: int, **others: object) -> None:
        super().__init__("try later")
        vars(self).update(others, status_code=status_code)


@dataclasses.dataclass
class Declined(Exception):
    amount: tuple[int, str]


class Opaque(Exception):
    def __init__(self) -> None:
        self.source = iter(["text"])

    def __str__(self) -> str:
        return f"from a {type(self.source).__name__}"


class Hostile(Exception):
    def __getattr__(self, name: str) -> Any:
        raise AttributeError(name) if name.startswith("__") else RuntimeError(name)

    def __str__(self) -> str:
        raise RuntimeError


class Count(pydantic.BaseModel):
    count: pydantic.PositiveInt
    items: list[int] = []

    @pydantic.field_validator("count")
    @classmethod
    def check(cls, count: int) -> int:
        if count == 13:
            raise ValueError("unlucky")
        return count


@dataclasses.dataclass
class Login:
    user: str
    password: str


def caught(call: Callable[[], object]) -> Exception:
    with pytest.raises(Exception) as raised:
        call()
    return raised.value


def wrapped(error: Exception, cause: BaseException | None) -> Exception:
    error.__cause__ = cause or error
    return error


def readable(described: dict[str, Any]) -> str:
    return json.dumps(described) + zlib.decompress(base64.b85decode(described["pythonCopy"])).decode()


def replayed(error: BaseException) -> Any:
    return restore(json.loads(json.dumps(describe(error))))


def test_an_exception_keeps_its_class_text_and_attributes() -> None:
    errors = [
        caught(lambda: dict[str, int]()["key"]),
        caught(lambda: open("missing")),  # noqa: SIM115
        caught(lambda: json.loads("{")),
        caught(b"\xff".decode),
        caught(lambda: compile("(", "file", "exec")),
        subprocess.CalledProcessError(2, ["ls"], b"output"),
        ssl.SSLError(1, "bad record"),
        StopIteration(),
        Busy(status_code=429, request={"config": [[[1.0]]]}),
        Declined((5, "EUR")),
        TransientError("later", 1.5),
        MeshTimeout("ERR_TIMEOUT", "too slow"),
        JobFailed("E_X", "no", status=409, problem={"title": "RangeError", "child": {"agent": "a", "id": "1"}}),
    ]
    stored = in_javascript("storeError(value)", {str(index): describe(error) for index, error in enumerate(errors)})
    for error, described in zip(errors, stored.values(), strict=True):
        copy = restore(described)
        assert (type(copy), str(copy), copy.args) == (type(error), str(error), error.args)
        for name in (*vars(error), "errno", "filename", "reason", "child"):
            assert getattr(copy, name, None) == getattr(error, name, None)
        assert describe(copy) == described
        assert type(error).__name__ in "".join(traceback.format_exception(copy))


def test_causes_and_reasons_are_restored() -> None:
    copy = replayed(wrapped(RuntimeError("outer"), urllib.error.URLError(ConnectionRefusedError(111, "refused"))))
    assert (type(copy.__cause__.reason), copy.__cause__.reason.errno) == (ConnectionRefusedError, 111)


def test_a_validation_error_keeps_its_problems() -> None:
    calls: list[Callable[[], object]] = [
        lambda: Count.model_validate({"count": "x"}),
        lambda: Count.model_validate_json('{"count": -1, "items": 1}'),
        lambda: Count.model_validate({"count": 13}),
    ]
    for call in calls:
        error: Any = caught(call)
        copy = replayed(error)
        assert (type(copy), str(copy), repr(copy.errors())) == (type(error), str(error), repr(error.errors()))


def test_a_text_that_cannot_be_computed_again_is_kept() -> None:
    copy = replayed(Opaque())
    assert (isinstance(copy, Opaque), str(copy)) == (True, "from a list_iterator")


def test_a_class_may_be_local_or_removed() -> None:
    class Local(LookupError):
        pass

    assert type(replayed(Local("a"))) is Local
    removed = type("Removed", (LookupError,), {})
    described = describe(removed("a"))
    removed.__qualname__ = "Renamed"
    assert repr(restore(described)) == "LookupError('a')"
    del described["pythonCopy"]
    assert repr(restore(described)) == "LookupError('a')"
    described["python"] = json.dumps({"classes": ["builtins:print", "builtins:SystemExit"], "text": "a"})
    assert repr(restore(described)) == "Exception('a')"


def test_an_error_of_another_language_is_a_mesh_error() -> None:
    child = {"agent": "a", "id": "1"}
    assert type(restore({"code": "ERR_TIMEOUT", "message": "slow"})) is MeshTimeout
    failed = restore({"name": "TimeoutError", "code": "ERR_TIMEOUT", "message": "slow", "child": child})
    assert isinstance(failed, JobFailed) and (failed.name, failed.child) == ("TimeoutError", child)
    described = {"name": "Error", "message": "busy", "status": 429, "headers": {"retry-after": "1"}}
    error = restore(described)
    assert isinstance(error, MeshError) and (error.code, error.status) == ("ERR_HANDLER", 429)
    assert describe(error) == described
    error.retryable = True
    assert describe(error) == {**described, "retryable": True}


def test_mesh_errors_can_cross_to_another_process() -> None:
    for error in (MeshTimeout("ERR_TIMEOUT", "slow", status=504), TransientError("later", 2)):
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def test_a_node_classifies_the_description() -> None:
    group = getattr(builtins, "ExceptionGroup", None) or pytest.importorskip("exceptiongroup").ExceptionGroup
    now: dict[str, Any] = {}
    cases = {
        "own class": (TransientError("later", 1.5), {"retryAfter": 1500}),
        "own flag": (Busy(status_code=400, retryable=True), now),
        "own refusal": (Busy(status_code=503, retryable=False), None),
        "header": (Busy(status_code=429, headers={"Retry-After": "2"}), {"retryAfter": 2000}),
        "wrapped": (wrapped(RuntimeError(), Busy(status_code=529)), now),
        "route": (OSError(errno.EHOSTUNREACH, "no route"), now),
        "timeout": (asyncio.TimeoutError(), now),
        "file": (FileNotFoundError(errno.ENOENT, "missing"), None),
        "certificate": (wrapped(ConnectionError(), ssl.SSLCertVerificationError()), None),
        "text": (ValueError("429 rate limit"), None),
        "cycle": (wrapped(RuntimeError(), None), None),
        "mesh": (MeshError("ERR_NO_QUORUM", "x", problem={"retryable": True}), now),
        "child": (JobFailed("ECONNRESET", "x", problem={"child": {"agent": "a", "id": "1"}}), None),
        "group": (group("all", [ConnectionError(), TransientError("", 3)]), {"retryAfter": 3000}),
        "mixed group": (group("all", [*(Busy(status_code=503) for _ in range(500)), KeyError()]), None),
    }
    described = {name: describe(error) for name, (error, _) in cases.items()}
    verdicts = in_javascript("transientOf(storeError(value), 0)", described)
    assert verdicts == {name: verdict for name, (_, verdict) in cases.items()}
    copy = replayed(group("all", [KeyError("a"), group("inner", [Busy(status_code=503)])]))
    assert (type(copy), copy.message, copy.subgroup(Busy).exceptions[0].message) == (group, "all", "inner")
    failure = group("all", [ValueError("declined"), group("inner", [TimeoutError(), ValueError("declined")])])
    assert describe(failure)["message"] == f"{failure}: ValueError: declined; TimeoutError"
    assert (str(replayed(failure)), str(replayed(TimeoutError()))) == (str(failure), "")


def test_a_description_is_small_and_never_fails() -> None:
    chain: Exception = ValueError("é" * 10_000)
    for _ in range(1000):
        chain = wrapped(Busy(status_code=429, **{f"field{n}": "😀" * 5000 for n in range(20)}), chain)
    errors = (chain, ValueError("x" * 20_000_000), ValueError("\ud800"), Hostile(), caught(lambda: recurse()))
    descriptions = {str(index): describe(error) for index, error in enumerate(errors)}
    assert in_javascript("storeError(value)", descriptions) == descriptions
    for error, described in zip(errors, descriptions.values(), strict=True):
        assert isinstance(restore(described), type(error))
    assert describe(chain)["status"] == 429
    assert "in recurse" in described["stack"]
    assert type(replayed(KeyboardInterrupt())) is Exception


def recurse() -> None:
    recurse()


def test_a_description_has_no_credentials() -> None:
    secret = "hunter2-hunter2"
    error = Busy(
        status_code=401,
        api_key=secret,
        url=f"https://user:{secret}@example.com/?key={secret}&access_token={secret}",
        headers={"Authorization": f"Basic {secret}", "Set-Cookie": secret, "X-Api-Key": secret},
        settings={1: 2, "password": secret},
    )
    vars(error).update(output=f"Bearer {secret}".encode(), secret=secret.encode(), login=Login("ada", secret))
    outer = wrapped(RuntimeError(f"sent Bearer {secret}"), error)
    described = describe(outer)
    assert secret not in readable(described)
    copy: Any = restore(described)
    assert (str(copy), str(outer), copy.__cause__.output) == ("sent Bearer ***", "sent Bearer ***", b"Bearer ***")
    assert (vars(error)["api_key"], copy.__cause__.login.user, copy.__cause__.settings[1]) == (secret, "ada", 2)
    for part in (copy.__cause__.api_key, copy.__cause__.secret, copy.__cause__.login.password):
        for use in (str, len, lambda part: part == secret, lambda part: part.startswith("hunter")):
            with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .* is a secret"):
                use(part)


def test_a_credential_within_a_text_is_masked_in_every_attempt() -> None:
    url, hidden = "https://ada:hunter2@example.com/a", "https://***@example.com/a"
    command, settings = ["git", "clone", url], {"urls": {url: (url.encode(), noise(200) + url)}}
    error: Any = subprocess.CalledProcessError(1, command, f"cannot read {url}".encode())
    error.settings, error.login, error.path = settings, Login(url, ""), Login(url.encode(), "")  # type: ignore[arg-type]
    described = describe(error)
    assert "hunter2" not in readable(described) and base64.b64encode(url.encode()).decode() not in readable(described)
    copy: Any = restore(described)
    for one in (error, copy):
        assert (one.cmd[2], one.stdout, str(one)) == (hidden, f"cannot read {hidden}".encode(), str(error))
        assert one.settings == {"urls": {hidden: (hidden.encode(), noise(200) + hidden)}}
    assert (type(error), command[2], [*settings["urls"]], error.login.user) == (type(copy), url, [url], url)
    for part in (copy.login.user, copy.path.user):
        with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .* is a secret"):
            str(part)


class Rejected(Exception):
    token = ""

    def __str__(self) -> str:
        return f"Bearer {self.token}"


def test_a_text_that_is_computed_from_a_credential_is_masked_in_every_attempt() -> None:
    error = Rejected()
    error.token = "hunter2-hunter2"
    assert (str(replayed(error)), str(error), error.token) == ("Bearer ***", "Bearer ***", "hunter2-hunter2")


def test_the_text_and_truth_of_a_missing_part_are_not_made_up() -> None:
    error = Busy(status_code=400, url=pydantic.AnyUrl("https://example.com"), rows=array.array("b"))
    copy, missing = replayed(replayed(error)), replayed(caught(lambda: error.other))  # type: ignore[attr-defined]
    for use in (lambda: f"{copy.url}", lambda: bool(copy.rows), lambda: missing.obj.status_code):
        with pytest.raises(MeshError, match="ERR_UNREPRESENTABLE"):
            use()


def noise(length: int) -> str:
    return random.Random(length).randbytes(length // 2).hex()


def stored(error: BaseException) -> Any:
    return restore(in_javascript("storeError(value)", {"error": describe(error)})["error"])


def test_a_large_output_is_stored_whole() -> None:
    log = "".join(f"tests/test_orders.py::test_total[{number}] PASSED\n" for number in range(5000))
    for output in (log, log.encode(), "." * 3_000_000, noise(36_000)):
        error = subprocess.CalledProcessError(1, ["pytest"], output, "1 failed")
        copy = stored(wrapped(RuntimeError("tests"), error)).__cause__
        assert (copy.stdout == output, error.stdout == output, copy.stderr) == (True, True, "1 failed")


def test_an_output_that_is_too_large_loses_its_middle_in_every_attempt(caplog: pytest.LogCaptureFixture) -> None:
    error = Busy(status_code=429, output=f"start{noise(500_000)}1 failed", rows=[noise(n) for n in range(500, 900)])
    copy = stored(error)
    assert (copy.output, copy.status_code) == (vars(error)["output"], 429)
    assert re.fullmatch(r"start\w{10000,}\n.* too large to store .*\n\w{10000,}1 failed", copy.output)
    assert caplog.messages == ["A Busy is too large to store, so it was shortened."]
    with pytest.raises(MeshError, match="is too large"):
        len(copy.rows)
    message = ValueError(noise(500_000))
    assert (str(stored(message)), type(stored(message))) == (str(message), ValueError)


def test_an_earlier_exception_is_not_shortened_for_a_later_one() -> None:
    earlier, later = ValueError(noise(36_000)), ValueError(noise(36_002))
    later.__context__ = earlier
    assert (str(stored(later)), str(earlier)) == (noise(36_002), noise(36_000))


def test_a_live_object_is_not_mistaken_for_a_value() -> None:
    lock = threading.Lock()
    copy = replayed(replayed(Busy(status_code=400, held={"lock": lock, "errors": [KeyError(1.0)], "names": ()})))
    assert (repr(copy.held["errors"]), copy.held["names"]) == ("[KeyError(1.0)]", ())
    assert (f"{copy.held['lock']}", bool(copy.held["lock"])) == ("<a live lock, not stored>", True)
    assert not hasattr(copy.held["lock"], "other")
    with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .* Catch the exception inside the step"):
        getattr(copy.held["lock"], "locked", None)


def test_notes_contexts_chains_and_groups_are_whole() -> None:
    group = getattr(builtins, "ExceptionGroup", None) or importlib.import_module("exceptiongroup").ExceptionGroup
    chain: Exception = KeyError(*range(20))
    for number in range(50):
        chain = wrapped(ValueError(number), chain)
    error = wrapped(group("all", [Busy(status_code=500 + n % 3, item=n) for n in range(200)]), chain)
    error.__context__, vars(error)["__notes__"] = asyncio.CancelledError(), ["first", "second"]
    copy = stored(error)
    assert [one.item for one in copy.exceptions] == list(range(200))
    assert (copy.__notes__, type(copy.__context__)) == (["first", "second"], asyncio.CancelledError)
    for _ in range(51):
        copy = copy.__cause__
    assert (copy.args, copy.__cause__, hasattr(copy, "__notes__")) == (tuple(range(20)), None, False)


def test_a_copy_has_the_traceback_of_the_step() -> None:
    copy = replayed(caught(lambda: json.loads("{")))
    assert not hasattr(copy, "__notes__")
    assert "in <lambda> (in an earlier attempt)\n    copy = replayed(" in "".join(traceback.format_exception(copy))


def test_an_error_that_0_4_0_has_stored_is_restored() -> None:
    attributes = {
        "status_code": ["value", 429],
        "source": None,
        "reason": ["error", {"classes": ["builtins:KeyError"]}],
    }
    python = {"classes": [f"{__name__}:Busy"], "text": "later", "args": [["value", "later"]], "attributes": attributes}
    copy: Any = restore({"name": "Busy", "message": "later", "python": json.dumps(python)})
    assert (type(copy), str(copy), copy.status_code, copy.source) == (Busy, "later", 429, None)
    assert type(copy.reason) is KeyError


def test_a_handler_catches_the_same_error_after_a_resume(pool: Pool) -> None:
    seen = []

    def fail() -> None:
        raise subprocess.CalledProcessError(
            1, ["curl", "https://a:b@c"], f"https://a:b@c {noise(14_000)}", noise(200_000)
        )

    def run(_: None, job: Job) -> None:
        try:
            job.step("test", fail)
        except subprocess.CalledProcessError as error:
            seen.append((type(error), str(error), repr(error.args), error.stdout, error.stderr))
        job.wait_for("go")

    pool.start(run)
    pool.parked(id := pool.submit())
    pool.notify(id, "go", None)
    assert (pool.finished(id)["state"], len(seen), len(set(seen))) == ("succeeded", 2, 1)
