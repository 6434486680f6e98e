from collections.abc import Iterator as Iterator
from datetime import timedelta as timedelta

from openai import AsyncOpenAI as AsyncOpenAI
from opentelemetry.trace import Tracer
from phoenix_mesh import *
from writer import Order as Order

client: AsyncOpenAI
mesh: Mesh
tracer: Tracer
worker: Worker

class Session:
    @staticmethod
    def remove() -> None: ...

def reserve(flight: str, idempotency_key: str) -> str: ...
def release(seat: str) -> None: ...
