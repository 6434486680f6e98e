"""Every command reaches the gateway at once, wherever it falls between the requests of its attempt."""

import asyncio
import json
from typing import Any
from unittest.mock import Mock

import pytest

from phoenix_mesh._channel import Channel, Command


async def _settle() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


@pytest.mark.parametrize("op", ["step", "leave"])
def test_news_is_pushed_after_a_request_has_overtaken_the_previous_push(op: str) -> None:
    socket, state = Mock(is_open=True), dict[str, str]()

    async def main() -> None:
        async def react(_: Any) -> None:
            channel.hold()

        def answer(*events: Any) -> None:
            channel.receive({"kind": "answer", "cursor": "c", "stored": 0, "received": 0, "events": list(events)})

        channel, quiet = Channel(Mock(), {"id": "a", "lease": 30_000}, socket, 1), asyncio.Event()
        running = asyncio.create_task(channel.run(Mock(react=react, state=lambda: state), quiet.wait))
        await _settle()
        answer()
        await _settle()
        channel.send(Command({"op": "step", "name": "first"}))
        answer({"kind": "idle"})
        await _settle()
        if op == "step":
            channel.send(Command({"op": "step", "name": "second"}))
        else:
            state["leave"] = "drain"
            channel.flush()
        quiet.set()
        await _settle()
        running.cancel()

    asyncio.run(main())
    *_, poll, push = [json.loads(call.args[0])["request"] for call in socket.send.call_args_list]
    assert (poll["commands"], push.get("push")) == ([{"op": "step", "name": "first"}], True)
    assert push["commands"] == [{"op": "step", "name": "second"}] if op == "step" else push["leave"] == "drain"


def test_a_push_acknowledges_no_event_before_the_handler_has_reacted() -> None:
    socket = Mock(is_open=True)

    async def main() -> None:
        async def react(_: Any) -> None:
            await has_slot.wait()
            channel.hold()
            channel.send(Command({"op": "drop"}))

        channel, has_slot = Channel(Mock(), {"id": "a", "lease": 30_000}, socket, 1), asyncio.Event()
        running = asyncio.create_task(channel.run(Mock(react=react, state=dict), _settle))
        for cursor, events in (("old", []), ("new", [{"kind": "value"}])):
            await _settle()
            channel.receive({"kind": "answer", "cursor": cursor, "stored": 0, "received": 0, "events": events})
        await _settle()
        channel.send(Command({"op": "return"}))
        await _settle()
        await _settle()
        has_slot.set()
        await _settle()
        running.cancel()

    asyncio.run(main())
    sent = [json.loads(call.args[0])["request"] for call in socket.send.call_args_list[-2:]]
    assert [(one["cursor"], one["commands"]) for one in sent] == [
        ("old", [{"op": "return"}]),
        ("new", [{"op": "drop"}]),
    ]
