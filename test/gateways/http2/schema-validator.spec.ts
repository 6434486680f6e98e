import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { toStandardJsonSchema } from '@valibot/to-json-schema'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import { inputSchemaOf } from '../../../src/contracts/json-schema/export.ts'
import { schemaValidator } from '../../../src/gateways/http2/workers/schema-validator.ts'

const tree: z.ZodType = z.object({ children: z.array(z.lazy(() => tree)) }).meta({ id: 'WorkerTree' })
const at = new Date(0)

/** A validator, a value that it accepts and a value that it rejects. */
const CASES: Record<string, [StandardSchemaV1, unknown, unknown]> = {
  'a recursive schema': [tree, { children: [{ children: [] }] }, { children: [{}] }],
  'a key that is named like a tag': [
    z.strictObject({ $set: z.object({ a: z.number() }) }),
    { $set: { a: 1 } },
    new Set()
  ],
  'maps and sets': [z.tuple([z.map(z.string(), z.date()), z.set(z.number())]), [new Map(), new Set()], [{}, []]],
  'undefined in a list': [z.array(z.number().optional()), [undefined, -0], [Number.NaN]],
  'undefined in a record': [z.record(z.string(), z.date().optional()), { a: undefined, b: at }, { a: 1 }],
  'undefined for any value': [
    z.object({ a: z.unknown(), b: z.number() }),
    { a: undefined, b: 1 },
    { a: 1, b: undefined }
  ],
  'a decimal step': [z.number().multipleOf(0.01), 0.07, 0.075],
  'a URL': [z.url(), 'https://example.com/ü', 'example'],
  'a nullable date': [z.date().nullable(), at, at.toISOString()],
  valibot: [toStandardJsonSchema(v.object({ at: v.date(), n: v.bigint() })), { at, n: 1n }, { at, n: 1 }],
  arktype: [type({ at: 'Date', 'n?': 'bigint' }), { at, n: 1n }, { at: 0 }]
}

describe('the validator of an advertised schema', () => {
  for (const [name, [original, valid, invalid]] of Object.entries(CASES)) {
    it(`agrees with the original on ${name}`, async () => {
      const advertised = schemaValidator(JSON.parse(JSON.stringify(inputSchemaOf(original))))
      for (const { '~standard': standard } of [original, advertised]) {
        assert.equal((await standard.validate(valid)).issues, undefined, `${standard.vendor}: ${inspect(valid)}`)
        assert.ok((await standard.validate(invalid)).issues, `${standard.vendor}: ${inspect(invalid)}`)
      }
    })
  }
})
