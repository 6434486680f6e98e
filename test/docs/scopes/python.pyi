from openai import AsyncOpenAI as AsyncOpenAI
from phoenix_mesh import *

client: AsyncOpenAI
worker: Worker

def reserve(flight: str, idempotency_key: str) -> str: ...
def release(seat: str) -> None: ...
