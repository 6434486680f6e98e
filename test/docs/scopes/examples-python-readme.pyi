from hosting import Job

class Usage:
    total_tokens: int

class Reply:
    text: str
    usage: Usage

job: Job
prompt: str

def model(prompt: str) -> Reply: ...
def ask_model(idempotency_key: str) -> str: ...
def ask_other_model(idempotency_key: str) -> str: ...
