"""A client for the HTTP gateway of a phoenix-mesh node. It needs only the standard library."""

import http.client
import json
import os
import time
import urllib.error
import urllib.parse
import urllib.request

URL = os.environ.get("MESH_URL", "http://127.0.0.1:8080")
TOKEN = os.environ.get("MESH_TOKEN")
NETWORK_ERRORS = (OSError, http.client.HTTPException)
# Above the longest time for which a gateway holds a request of these programs.
TIMEOUT_SECONDS = 45

# The node is called directly, even if http_proxy is set.
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class MeshError(Exception):
    """An error response. `code` is a code such as ERR_TIMEOUT, and `problem` is the whole body."""

    def __init__(self, status, code, detail, problem=None):
        super().__init__(f"{code}: {detail}")
        self.status = status
        self.code = code
        self.problem = problem or {}


def post(path, data=None, headers=None):
    """Posts JSON and returns the JSON of the response, or None if it is empty."""
    with _open(path, data, headers or {}) as response:
        return json.loads(response.read() or "null")


def is_outage(error):
    return getattr(error, "status", 503) in (502, 503, 504)


def insist(path, data=None, headers=None, method="POST", seconds=60, timeout=TIMEOUT_SECONDS):
    """Posts a request that is safe to repeat, and outlasts the loss of a gateway. Returns status, headers and JSON."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            with _open(path, data, headers or {}, method, timeout) as response:
                return response.status, response.headers, json.loads(response.read() or "null")
        except (MeshError, *NETWORK_ERRORS) as error:
            if not is_outage(error) or time.monotonic() > deadline:
                raise
        time.sleep(0.2)


def query_of(options):
    """A dict, such as a budget, becomes one parameter for each resource."""
    texts = {key: [f"{k}:{v}" for k, v in one.items()] for key, one in options.items() if isinstance(one, dict)}
    return urllib.parse.urlencode({**options, **texts}, doseq=True)


def agent_path(agent, route, **query):
    return f"/agents/{urllib.parse.quote(agent, safe='')}/{route}?{query_of(query)}"


def request(agent, data, **options):
    """Returns the reply. The options are query parameters, such as type and timeout."""
    return post(agent_path(agent, "requests", **options), data)


def send(agent, data, **options):
    """Returns the receipt once the agent has handled the message."""
    return post(agent_path(agent, "messages", **options), data)


def submit(agent, data, **options):
    """Stores a replicated job and returns its path. The options are query parameters, such as id and tenant."""
    query = query_of(options)
    return post(f"/replicated/jobs/{urllib.parse.quote(agent, safe='')}?{query}", data)["location"]


def result(job):
    """Waits for the job at this path and returns its result. Raises MeshError if it failed or was cancelled."""
    while True:
        status, _, value = insist(f"{job}/result", method="GET")
        if status == 200:
            return value


def stream(agent, data, **options):
    """Yields the parts of a streamed reply."""
    with _open(agent_path(agent, "streams", **options), data, {"accept": "text/event-stream"}) as response:
        failed = False
        for line in response:
            if line == b"event: end\n":
                return
            failed = failed or line == b"event: error\n"
            if line.startswith(b"data:"):
                value = json.loads(line[5:])
                if failed:
                    raise MeshError(value["status"], value["code"], value["detail"])
                yield value
    raise ConnectionError("The connection closed before the stream ended.")


def encode(data):
    """Raises ERR_UNREPRESENTABLE for data that is not JSON, such as a class instance, NaN or a cycle."""
    try:
        return json.dumps(data, allow_nan=False).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise MeshError(422, "ERR_UNREPRESENTABLE", f"{error}. Use only JSON data.") from error


def _open(path, data, headers, method="POST", timeout=None):
    headers = {"content-type": "application/json", **headers}
    if TOKEN:
        headers["authorization"] = f"Bearer {TOKEN}"
    body = b"" if data is None else encode(data)
    try:
        return _opener.open(urllib.request.Request(URL + path, body, headers, method=method), timeout=timeout)
    except urllib.error.HTTPError as error:
        with error:
            problem = json.load(error) if error.headers.get_content_type() == "application/problem+json" else {}
        code, detail = problem.get("code", "ERR_HTTP"), problem.get("detail", error.reason)
        raise MeshError(error.code, code, detail, problem) from None
