/** The fuzz targets of the values and errors that steps store. */

import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { decodeStepError, encodeStepError } from '../../../src/jobs/worker/step-error.ts'
import { decodeStepValue, encodeStepValue } from '../../../src/jobs/worker/step-value.ts'
import { checkError, providerErrors } from './providers.ts'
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
    // A replayed error is classified again.
    read: (data) => checkError(decodeStepError({ code: DataCode.messagepack, data })),
    inputs: [...errorInputs(), ...providerErrors.map((error) => encodeStepError(error).data)],
    codes: ['ERR_MALFORMED']
  })
]
