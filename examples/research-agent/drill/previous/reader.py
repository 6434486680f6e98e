"""The release before ../../reader.py. It lacks the step "doubts"."""

import os

from anthropic import AsyncAnthropic
from phoenix_mesh import AsyncJob, TransientError, Worker

MODEL = os.environ["ANTHROPIC_MODEL"]
client = AsyncAnthropic(base_url=os.environ["ANTHROPIC_BASE_URL"], max_retries=0)
worker = Worker("reader", concurrency=8)


async def ask(job: AsyncJob, name: str, prompt: str) -> str:
    """Make one model call as a step, which streams its text and reports its tokens."""

    async def call() -> str:
        async with client.messages.stream(
            model=MODEL, max_tokens=1000, messages=[{"role": "user", "content": prompt}]
        ) as stream:
            async for token in stream.text_stream:
                job.progress(token)
            reply = await stream.get_final_message()
            if reply.stop_reason is None:
                raise TransientError("The stream was cut off.")
            job.used({"tokens": reply.usage.input_tokens + reply.usage.output_tokens})
            return await stream.get_final_text()

    return await job.step(name, call, uses={"tokens": 2000})


@worker.handler("read")
async def read(question: str, job: AsyncJob) -> list[str]:
    sources = await ask(job, "sources", f"Sources: {question}")
    notes = await ask(job, "notes", f"Notes: {question}\n{sources}")
    return [sources, notes]


worker.run()
