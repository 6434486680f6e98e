/** The fuzz targets of the values and errors that steps store. */

import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { RETRY_ADVICE } from '../../../protocols/jobs/retry-advice.ts'
import { adviceFor } from '../../../src/delivery/transient-error.ts'
import { decodeStepError, encodeStepError } from '../../../src/jobs/worker/step-error.ts'
import { decodeStepValue, encodeStepValue } from '../../../src/jobs/worker/step-value.ts'
import { type Target, target } from './target.ts'

const bytes = [Buffer.from('a'), Uint8Array.of(1), new ArrayBuffer(2)]
const values = [bytes, { files: new Map([[Buffer.from('key'), new Set(bytes)]]), at: new Date(1) }]

/** An input is the length of the byte types, the byte types and the data. */
function valueInput(given: unknown): Uint8Array {
  const { value, byteTypes = '' } = encodeStepValue(given, 'value of step "x"', 1_024)
  return Buffer.concat([Uint8Array.of(byteTypes.length), Buffer.from(byteTypes), value.data])
}

function readValue(input: Uint8Array): unknown {
  const start = 1 + (input[0] ?? 0)
  const byteTypes = Buffer.from(input.subarray(1, start)).toString('latin1') || undefined
  return decodeStepValue({ code: DataCode.messagepack, data: input.subarray(start) }, byteTypes)
}

function errorInputs(): Uint8Array[] {
  const response = new Response(null, { status: 429, headers: { 'retry-after': '1' } })
  const errors = [
    new MeshError('ERR_HTTP', 'refused', { cause: response, details: { body: Buffer.from('no') } }),
    new AggregateError([new DOMException('late', 'TimeoutError'), 'text']),
    Object.assign(new TypeError('failed'), { code: 7, seen: new Map([[1, new Set([2])]]), [Symbol.for('brand')]: true })
  ]
  return errors.map((error) => encodeStepError(Object.assign(error, { stack: 'at work' })).data)
}

/** A replayed error is classified again, and the sender must be able to read the advice. */
function classify(data: Uint8Array): void {
  const advice = adviceFor(decodeStepError({ code: DataCode.messagepack, data }), {}, 0)
  if (RETRY_ADVICE.decode(advice) === undefined) throw new Error('the advice is invalid', { cause: advice })
}

const providerErrors = [
  { status: 503, headers: { 'x-should-retry': 'true', 'retry-after-ms': '1.5' }, error: { type: 'api_error' } },
  { lastError: { statusCode: 429, responseHeaders: { 'retry-after': new Date(9_000).toUTCString() } } },
  { errors: [{ retryAfter: 5 }, { name: 'APIConnectionError', cause: { name: 'TypeError', code: 'EPIPE' } }] }
].map((error) => encodeStepError(error).data)

export const steps: readonly Target[] = [
  target({ name: 'job step value', read: readValue, inputs: values.map(valueInput), codes: ['ERR_MALFORMED'] }),
  target({
    name: 'job step error',
    read: (data) => decodeStepError({ code: DataCode.messagepack, data }),
    inputs: errorInputs(),
    codes: ['ERR_MALFORMED']
  }),
  target({
    name: 'transient error',
    read: classify,
    inputs: [...errorInputs(), ...providerErrors],
    codes: ['ERR_MALFORMED']
  })
]
