"""A worker that uses the routes if TRANSPORT says so, and claims the protocol level in LEVEL."""

import os
import sys

import phoenix_mesh

if os.environ["TRANSPORT"] == "routes":
    sys.modules["websockets.asyncio.client"] = None
if "LEVEL" in os.environ:
    phoenix_mesh._dialer.PROTOCOL_LEVEL = phoenix_mesh._serving.PROTOCOL_LEVEL = int(os.environ["LEVEL"])

worker = phoenix_mesh.Worker("levelled")


@worker.handler("ask")
def ask(data, job):
    return data


worker.run()
