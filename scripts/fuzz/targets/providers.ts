/** The fuzz targets of what a model's provider sends: errors, response headers and streams. */

import assert from 'node:assert/strict'
import { AISDKError } from 'ai'
import { parsePlain } from '../../../protocols/envelope/json/json.ts'
import { RETRY_ADVICE } from '../../../protocols/jobs/retry-advice.ts'
import { decodeTrace, encodeTrace } from '../../../protocols/replicated-jobs/history.ts'
import { splitParts } from '../../../src/ai/deltas.ts'
import { digest } from '../../../src/ai/digest.ts'
import { Recording } from '../../../src/ai/recording.ts'
import type { StreamPart } from '../../../src/ai/sdk-types.ts'
import { packTranscript, unpack } from '../../../src/ai/transcript.ts'
import { adviceFor, isRateLimit } from '../../../src/delivery/transient-error.ts'
import { decodeStepError, encodeStepError } from '../../../src/jobs/worker/step-error.ts'
import { decodeStepValue, encodeStepValue } from '../../../src/jobs/worker/step-value.ts'
import { editedTarget } from './edited.ts'
import { type Target, target } from './target.ts'

/** A worker classifies, reports and stores every error, and the readers must accept all three. Returns the stored copy. */
export function checkError(error: unknown): unknown {
  isRateLimit(error)
  assert.ok(RETRY_ADVICE.decode(adviceFor(error, {}, 0)), 'the advice is invalid')
  assert.ok(decodeTrace(encodeTrace(error)), 'the trace is invalid')
  try {
    return decodeStepError(encodeStepError(error))
  } catch (cause) {
    throw new Error('the error cannot be stored and read', { cause })
  }
}

export const providerErrors: readonly object[] = [
  { status: 503, headers: { 'x-should-retry': 'true', 'retry-after-ms': '1.5' }, error: { type: 'api_error' } },
  { lastError: { statusCode: 429, responseHeaders: { 'retry-after': new Date(9_000).toUTCString() } } },
  { errors: [{ retryAfter: 5 }, { name: 'APIConnectionError', cause: { name: 'TypeError', code: 'EPIPE' } }] },
  { name: 'TimeoutError', stack: 'at call', $fault: 'server', $metadata: { httpStatusCode: 400, requestId: 'r' } },
  { response: { status: 429, headers: { 'Request-Id': 'r' }, data: { error: { code: 'insufficient_quota' } } } },
  { statusCode: 500, responseHeaders: { 'content-type': 'text/event-stream' }, data: { code: 529 } },
  { code: 'ERR_MAX_RETRIES', retryable: true, child: { agent: 'a', id: 'b' }, cause: { code: 'Throttling' } }
]

const HEADER_NAMES = ['retry-after', 'retry-after-ms', 'x-should-retry', 'x-request-id', 'request-id']

/** An input has one line for each header. */
function checkHeaders(input: Uint8Array): void {
  const lines = Buffer.from(input)
    .toString('latin1')
    .split(/[\0\r\n]/, HEADER_NAMES.length)
  const headers = new Headers(lines.map((line, at): [string, string] => [HEADER_NAMES[at]!, line]))
  checkError(Object.assign(new Error('busy'), { status: 429, headers }))
}

/** The error that a stream reports must not be replaced by a failure to read it. */
function checkStreamError(error: object): void {
  try {
    new Recording().add({ type: 'error', error })
  } catch (thrown) {
    if (!AISDKError.isInstance(thrown)) throw thrown
    checkError(thrown)
  }
}

function stored<T>(given: T): T {
  const { value, byteTypes } = encodeStepValue(given, 'value of step "x"', 2 ** 20)
  return decodeStepValue(value, byteTypes) as T
}

const call = { type: 'tool-call', toolCallId: 'c', toolName: 't', input: '{}' } as const
const PARTS: readonly StreamPart[] = [
  { type: 'text-delta', id: 'a', delta: 'one' },
  { type: 'text-delta', id: 'b', delta: 'two' },
  { type: 'text-delta', id: 'a', delta: 'signed', providerMetadata: { provider: { signature: 's' } } },
  { type: 'reasoning-delta', id: 'a', delta: 'why' },
  { type: 'tool-input-delta', id: 'c', delta: '{' },
  { type: 'text-end', id: 'a' },
  { type: 'ping' },
  { ...call, providerExecuted: true },
  call
]

/** Each byte is a part. The first attempt and a replay must both give the SDK all the content, once and in order. */
function checkStream(input: Uint8Array): void {
  const contentOf = (parts: readonly StreamPart[]): StreamPart[] =>
    splitParts(parts).filter(({ type }) => type !== 'ping')
  const parts = Array.from(input.subarray(0, 32), (byte) => PARTS[byte % PARTS.length]!)
  const recording = new Recording()
  const live = parts.filter((part) => recording.add(part))
  const replayed = stored(recording.parts)
  assert.ok(!live.includes(call), 'a tool was called before the answer was stored')
  assert.deepEqual(contentOf([...live, ...replayed.slice(recording.passed)]), contentOf(parts))
  assert.deepEqual(contentOf(replayed), contentOf(parts))
}

/** A prompt that holds a stored value must find the same step as one that holds the original. */
function checkDigest(input: Uint8Array): void {
  const value = parsePlain(input)
  assert.equal(digest(stored(value)), digest(value))
}

/** A tool's result may look like a marker of the transcript that stores it. */
function checkTranscript(input: Uint8Array): void {
  const value = stored(parsePlain(input))
  const parts = [value, { '\0': value }, { '\0': ['text', 0] }, JSON.stringify(value)?.repeat(8)] as never[]
  assert.deepEqual(unpack(stored(packTranscript({ parts })), 'parts'), stored(parts))
}

export const providers: readonly Target[] = [
  editedTarget({ name: 'provider error', read: checkError, samples: providerErrors, codes: [] }),
  target({
    name: 'provider headers',
    read: checkHeaders,
    inputs: ['20\n1.5\ntrue\nr', `${new Date(9_000).toUTCString()}\n\n\n\nr`].map((text) => Buffer.from(text)),
    codes: []
  }),
  editedTarget({
    name: 'provider stream error',
    read: checkStreamError,
    samples: [
      { type: 'error', error: { type: 'overloaded_error', message: 'busy' } },
      { message: 'busy', code: 'server_error', statusCode: 500, isRetryable: true, data: { code: 429 } }
    ],
    codes: []
  }),
  target({ name: 'provider stream', read: checkStream, inputs: [Uint8Array.of(0, ...PARTS.keys(), 0, 0)], codes: [] }),
  target({
    name: 'provider request digest',
    read: checkDigest,
    inputs: [Buffer.from('{"b":["\\ud83d",-0,1.5,12345678901234567890],"a":{"toJSON":null,"\\u00e9":true}}')],
    codes: ['ERR_MALFORMED', 'ERR_UNREPRESENTABLE']
  }),
  target({
    name: 'transcript of a model call',
    read: checkTranscript,
    inputs: [Buffer.from('{"a":[{"\\u0000":["url","x"]},null],"__proto__":{"b":1.5}}')],
    codes: ['ERR_MALFORMED', 'ERR_UNREPRESENTABLE']
  })
]
