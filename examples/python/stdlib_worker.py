"""Does what worker.py does, with only the standard library."""

import hosting


def greet(data, job):
    return f"Hello, {data['name']}"


def split(data, job):
    yield from data.split()


def work(data, job):
    job.cancelled.wait(data["seconds"])


def letter(data, job):
    """Submit it as a replicated job. Its second attempt finds the step and the child's result stored."""

    def draft(idempotency_key):
        print(f"drafting for {data['name']}", flush=True)
        job.cancelled.wait(data.get("seconds", 0))
        return "Thank you for your order."

    text = job.step("draft", draft)
    greeting = job.child("greeting", "writer", {"name": data["name"]}, type="greet")
    if job.attempt == 1:
        # As if the printer were busy.
        raise hosting.Postpone(seconds=0.1)
    return f"{greeting}. {text}"


if __name__ == "__main__":
    hosting.host("writer", {"greet": greet, "split": split, "work": work, "letter": letter})
