"""A step's exception is classified by a node's rules, and comes back as the same kind of exception."""

import asyncio
import builtins
import dataclasses
import errno
import json
import pickle
import ssl
import subprocess
import traceback
import urllib.error
from collections.abc import Callable
from typing import Any

import pydantic
import pytest
from javascript import in_javascript

from phoenix_mesh import JobFailed, MeshError, MeshTimeout, TransientError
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
    count: int


def caught(call: Callable[[], object]) -> Exception:
    with pytest.raises(Exception) as raised:
        call()
    return raised.value


def wrapped(error: Exception, cause: BaseException | None) -> Exception:
    error.__cause__ = cause or error
    return error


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
    copy = replayed(caught(lambda: Count.model_validate({"count": "x"})))
    assert isinstance(copy, pydantic.ValidationError)
    assert [(one["type"], one["loc"]) for one in copy.errors()] == [("int_parsing", ("count",))]


def test_a_text_that_cannot_be_computed_again_is_kept() -> None:
    copy = replayed(Opaque())
    assert (isinstance(copy, Opaque), str(copy), copy.source) == (True, "from a list_iterator", None)


def test_a_class_may_be_local_or_removed() -> None:
    class Local(LookupError):
        pass

    assert type(replayed(Local("a"))) is Local
    described = json.loads(json.dumps(describe(Local("a"))).replace("Local", "Removed"))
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


def test_a_description_is_small_and_never_fails() -> None:
    chain: Exception = ValueError("é" * 10_000)
    for _ in range(1000):
        chain = wrapped(Busy(status_code=429, **{f"field{n}": "😀" * 5000 for n in range(20)}), chain)
    for error in (chain, ValueError("x" * 20_000_000), ValueError("\ud800"), Hostile(), caught(lambda: recurse())):
        described = describe(error)
        assert len(json.dumps(described, ensure_ascii=False).encode()) < 25_000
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
    assert secret not in json.dumps(describe(wrapped(RuntimeError(f"sent Bearer {secret}"), error)))
