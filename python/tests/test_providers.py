"""The values and errors of real client libraries, against a mock server. A test is skipped without its library."""

import asyncio
import socket
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import httpx
import pydantic
import pytest
from javascript import in_javascript
from provider import Provider
from test_thrown import readable, wrapped

from phoenix_mesh import MeshError
from phoenix_mesh._data import to_plain
from phoenix_mesh._stored import decode, encode
from phoenix_mesh._thrown import describe, restore

KEY = "sk-not-a-real-key"
PROMPT = {"model": "any", "messages": [{"role": "user", "content": "Hello"}], "max_tokens": 9}


class Verdict(pydantic.BaseModel):
    score: float


@pytest.fixture
def provider(monkeypatch: pytest.MonkeyPatch) -> Iterator[Provider]:
    monkeypatch.setenv("no_proxy", "*")
    with Provider() as server:
        yield server
        server.shutdown()


def openai(url: str) -> Any:
    return pytest.importorskip("openai").OpenAI(base_url=url, api_key=KEY, max_retries=0).chat.completions


def anthropic(url: str) -> Any:
    return pytest.importorskip("anthropic").Anthropic(base_url=url, api_key=KEY, max_retries=0).messages


def call_aiohttp(url: str) -> None:
    async def main() -> None:
        async with pytest.importorskip("aiohttp").ClientSession(raise_for_status=True) as session:
            await session.post(f"{url}?key={KEY}", headers={"x-api-key": KEY})

    asyncio.run(main())


def bedrock(url: str) -> Any:
    config = pytest.importorskip("botocore.config").Config(retries={"total_max_attempts": 1}, defaults_mode="legacy")
    settings = {"endpoint_url": url, "aws_access_key_id": "id", "aws_secret_access_key": KEY, "config": config}
    return pytest.importorskip("botocore.session").Session().create_client("bedrock-runtime", "us-east-1", **settings)


CLIENTS: dict[str, Callable[[str], object]] = {
    "urllib": lambda url: urllib.request.build_opener().open(f"{url}/?key={KEY}", b""),
    "httpx": lambda url: httpx.post(f"{url}?key={KEY}", headers={"x-api-key": KEY}).raise_for_status(),
    "requests": lambda url: pytest.importorskip("requests").post(f"{url}?key={KEY}").raise_for_status(),
    "aiohttp": call_aiohttp,
    "openai": lambda url: openai(url).create(**PROMPT),
    "anthropic": lambda url: anthropic(url).create(**PROMPT),
    "botocore": lambda url: bedrock(url).invoke_model(modelId="any", body=b"{}"),
}


def error_of(call: Callable[[str], object], url: str) -> Any:
    with pytest.raises(Exception) as raised:
        call(url)
    return raised.value


def judge(errors: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns a node's verdicts, and the errors that a later attempt gets."""
    described = {name: describe(error) for name, error in errors.items()}
    assert KEY not in "".join(map(readable, described.values()))
    results = in_javascript("[transientOf(storeError(value), 0), storeError(value)]", described)
    copies = {name: restore(stored) for name, (_, stored) in results.items()}
    for name, error in errors.items():
        assert isinstance(copies[name], type(error))
        assert str(copies[name]) == str(error)
    return {name: verdict for name, (verdict, _) in results.items()}, copies


@pytest.mark.parametrize("library", CLIENTS)
def test_outages_are_transient_and_mistakes_are_not(library: str, provider: Provider) -> None:
    errors = {}
    for status in (429, 503, 400, 0):
        provider.answer(status, {"message": "no"}, {"Retry-After": "7", "Set-Cookie": KEY})
        errors[str(status)] = error_of(CLIENTS[library], provider.url)
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        errors["refused"] = error_of(CLIENTS[library], f"http://127.0.0.1:{unused.getsockname()[1]}")
    verdicts, copies = judge(errors)
    later = {"retryAfter": 7000}
    assert verdicts == {"429": later, "503": later, "400": None, "0": {}, "refused": {}}
    refusals = in_javascript("isRefusal(value)", {name: describe(error) for name, error in errors.items()})
    assert [name for name, is_refused in refusals.items() if not is_refused] == ["0"]
    copy = copies["429"]
    if library == "botocore":
        assert copy.response["ResponseMetadata"]["HTTPStatusCode"] == 429
    elif library in ("urllib", "aiohttp"):
        assert (copy.status, copy.headers["Retry-After"]) == (429, "7")
    else:
        response = copy.response
        assert type(response) is type(errors["429"].response)
        assert (response.status_code, response.headers["Retry-After"], response.json()) == (429, "7", {"message": "no"})


@pytest.mark.parametrize("library", ["httpx", "requests", "openai", "anthropic"])
def test_a_response_keeps_its_body_and_headers(library: str, provider: Provider) -> None:
    headers = {"X-RateLimit-Remaining-Tokens": "5", "Location": "/next", "X-Session-Id": KEY}
    provider.answer(409, {"rows": [f"row {number} é" for number in range(2000)]}, headers)
    error = error_of(CLIENTS[library], provider.url)
    copy = judge({"conflict": error})[1]["conflict"]
    assert (type(copy), copy.response.json(), copy.response.text) == (
        type(error),
        error.response.json(),
        error.response.text,
    )
    originals, copies = ({name.lower(): value for name, value in one.response.headers.items()} for one in (error, copy))
    assert originals.pop("x-session-id") == KEY
    for hidden in (copies.pop("x-session-id"), copy.response.headers.get("X-Session-Id")):
        with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .* is a secret"):
            str(hidden)
    assert (copies, str(copy.response.url)) == (originals, str(error.response.url))
    with pytest.raises(MeshError if library == "requests" else RuntimeError):
        copy.response.elapsed.total_seconds()
    assert getattr(copy, "body", None) == getattr(error, "body", None)
    with pytest.raises(MeshError, match="ERR_UNREPRESENTABLE"):
        copy.response.request.headers.get("content-type")


@pytest.mark.parametrize("library", CLIENTS)
def test_a_cookie_is_only_in_the_original(library: str, provider: Provider) -> None:
    provider.answer(401, {"message": f"Bearer {KEY}"}, {"Set-Cookie": f"id={KEY}", "WWW-Authenticate": "Basic"})
    error = error_of(CLIENTS[library], provider.url)
    copy = judge({"refused": error})[1]["refused"]

    def headers_of(one: Any) -> Any:
        if library == "botocore":
            return one.response["ResponseMetadata"]["HTTPHeaders"]
        return one.headers if library in ("urllib", "aiohttp") else one.response.headers

    assert headers_of(error)["set-cookie"] == f"id={KEY}"
    for one in (copy, restore(describe(wrapped(RuntimeError(), copy))).__cause__):
        assert (headers_of(one)["www-authenticate"], "set-cookie" in headers_of(one)) == ("Basic", True)
        assert KEY not in f"{headers_of(one)}"
        with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .* is a secret"):
            headers_of(one)["set-cookie"].startswith("id=")
    if hasattr(getattr(error, "response", None), "json"):
        assert copy.response.json() == error.response.json() == {"message": "Bearer ***"}
        with pytest.raises(MeshError, match="ERR_UNREPRESENTABLE"):
            copy.response.cookies.get("id")


def test_a_request_that_the_program_keeps_has_its_key(provider: Provider) -> None:
    provider.answer(503, {})
    request = httpx.Request("POST", f"{provider.url}?key={KEY}")
    with httpx.Client() as client:
        error = error_of(lambda _: client.send(request).raise_for_status(), "")
    copy = judge({"busy": error})[1]["busy"]
    assert [one.url.params["key"] for one in (request, error.request, copy.request)] == [KEY, "***", "***"]


def test_the_unread_body_of_urllib_is_only_in_the_original(provider: Provider) -> None:
    provider.answer(409, "taken")
    error = error_of(CLIENTS["urllib"], provider.url)
    copy = judge({"conflict": error})[1]["conflict"]
    assert (error.read(), copy.code, getattr(copy, "exceptions", None)) == (b"taken", 409, None)
    with pytest.raises(MeshError, match="ERR_UNREPRESENTABLE"):
        copy.read()


def test_openai_errors(provider: Provider) -> None:
    provider.answer(429, {"error": {"code": "insufficient_quota", "message": "pay"}}, {"x-request-id": "req-7"})
    errors = {name: error_of(CLIENTS[name], provider.url) for name in ("openai", "httpx")}
    provider.answer(200, 'data: {"error": {"type": "server_error", "message": "oops"}}\n\n')
    errors["stream"] = error_of(lambda url: list(openai(url).create(**PROMPT, stream=True)), provider.url)
    errors["scheme"] = error_of(CLIENTS["openai"], provider.url.replace("http", "htp"))
    verdicts, copies = judge(errors)
    assert verdicts == {"openai": None, "httpx": None, "stream": {}, "scheme": None}
    copy = copies["openai"]
    assert type(copy) is pytest.importorskip("openai").RateLimitError
    assert (copy.code, copy.request_id, copy.body["message"]) == ("insufficient_quota", "req-7", "pay")


def test_anthropic_overload_in_a_stream(provider: Provider) -> None:
    provider.answer(200, 'event: error\ndata: {"type": "error", "error": {"type": "overloaded_error"}}\n\n')
    error = error_of(lambda url: list(anthropic(url).create(**PROMPT, stream=True)), provider.url)
    assert judge({"stream": error})[0] == {"stream": {}}


def test_aws_throttling_is_caught_by_the_class_of_any_client(provider: Provider) -> None:
    clients = [bedrock(provider.url) for _ in range(2)]
    kinds = [client.exceptions.ThrottlingException for client in clients]
    provider.answer(400, {"message": "slow down"}, {"x-amzn-errortype": "ThrottlingException"})
    verdicts, copies = judge({"aws": error_of(lambda _: clients[0].invoke_model(modelId="a", body=b"{}"), "")})
    assert verdicts == {"aws": {}}
    assert [isinstance(copies["aws"], kind) for kind in kinds] == [True, True]


def assert_is_stored(reply: Any) -> Any:
    copy = decode(in_javascript("storeValue(value)", {"reply": encode(reply)})["reply"])
    assert (copy, type(copy), repr(copy)) == (reply, type(reply), repr(reply))
    assert (copy._request_id, copy.to_dict(warnings=False)) == ("req-7", reply.to_dict(warnings=False))
    assert to_plain(copy) == to_plain(reply, "result") == to_plain(reply, "data")
    return copy


def test_a_parsed_completion_of_openai_is_stored(provider: Provider) -> None:
    choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": '{"score": 1}'}}
    provider.answer(200, {"id": "1", "choices": [choice], "novel": {"1": 2.0}}, {"x-request-id": "req-7"})
    copy = assert_is_stored(openai(provider.url).parse(**PROMPT, response_format=Verdict))
    assert copy.choices[0].message.parsed == Verdict(score=1)
    assert to_plain(copy)["choices"][0]["message"]["parsed"] == {"score": 1}


def test_a_message_of_anthropic_is_stored(provider: Provider) -> None:
    content = [{"type": "text", "text": "Hi"}, {"type": "tool_use", "id": "t", "name": "add", "input": {"a": 1.0}}]
    provider.answer(200, {"id": "1", "type": "message", "content": content}, {"request-id": "req-7"})
    assert assert_is_stored(anthropic(provider.url).create(**PROMPT)).content[1].input == {"a": 1.0}
