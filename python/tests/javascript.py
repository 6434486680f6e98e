"""Passes values through the code of a node."""

import json
import subprocess
from typing import Any

from cluster import NODE, ROOT

_PROGRAM = """
import { readFileSync } from 'node:fs'
import { readDataCopy } from './protocols/envelope/header/read-data.ts'
import { DataCode } from './protocols/envelope/header/outgoing.ts'
import { toPlainText } from './protocols/envelope/json/json.ts'
import { pack } from './protocols/envelope/messagepack/messagepack.ts'
import { isRefusal, transientOf } from './src/delivery/transient-error.ts'
import { decodeStepError, encodeStepError } from './src/jobs/worker/step-error.ts'
const storeValue = (value) => readDataCopy(pack(value), 0, DataCode.messagepack)
const storeError = (error) => decodeStepError(encodeStepError(error))
console.log(toPlainText(JSON.parse(readFileSync(0, 'utf8')).map((value) => %s)))
"""


def in_javascript(expression: str, values: dict[str, Any]) -> dict[str, Any]:
    """Evaluates the expression for each `value`. It may call `storeValue`, `storeError` and the classifiers."""
    command = [NODE, "--input-type=module", "-e", _PROGRAM % expression]
    text = json.dumps(list(values.values()), allow_nan=False, ensure_ascii=False).encode()
    output = subprocess.run(command, input=text, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    return dict(zip(values, json.loads(output), strict=True))
