import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import { AjvJsonSchemaValidator } from '@modelcontextprotocol/client/validators/ajv'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { toStandardJsonSchema } from '@valibot/to-json-schema'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import { toJson } from '../../../protocols/envelope/json/json.ts'
import { inputSchemaOf, replySchemaOf } from '../../../src/contracts/json-schema/export.ts'
import { schemaValidator } from '../../../src/gateways/http2/workers/schema-validator.ts'

const tree: z.ZodType = z.object({ children: z.array(z.lazy(() => tree)) }).meta({ id: 'WorkerTree' })
const valibot = (schema: v.GenericSchema): StandardSchemaV1 => toStandardJsonSchema(schema)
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
  arktype: [type({ at: 'Date', 'n?': 'bigint' }), { at, n: 1n }, { at: 0 }],
  'a mapped IPv6 address': [z.ipv6(), '::ffff:192.0.2.1', '192.0.2.1'],
  'an IPv6 range': [z.cidrv6(), '::ffff:192.0.2.1/128', '::1'],
  'a large multiple': [z.number().multipleOf(0.01), 1234567890.11, 1234567890.115],
  'a format with flags': [z.email({ pattern: /^[a-z]+@[a-z]+\.com$/i }), 'Ada@Example.com', 'ada'],
  'a format with its own pattern': [z.email({ pattern: /^[a-z]+$/ }), 'root', 'a@b'],
  'a pattern over UTF-16 units': [z.string().regex(/^.{3,20}$/), 'a\u{1f44d}', 'a'],
  'a pattern over code points': [z.string().regex(/^[\u{1f440}-\u{1f450}]$/u), '\u{1f44d}', 'a'],
  'a position after a line break': [z.string().includes('b', { position: 2 }), 'a\nb', 1],
  'a length in UTF-16 units': [valibot(v.pipe(v.string(), v.minLength(3))), 'a\u{1f44d}', 'ab'],
  'a length in code points': [z.string().max(2), 'a\u{1f44d}', 'abc'],
  'a trimmed text': [
    z
      .string()
      .trim()
      .toLowerCase()
      .max(2)
      .regex(/^[a-z]+$/),
    ' AB ',
    1
  ],
  'a text that is changed last': [z.string().max(2).trim(), 'a ', 'abc'],
  'a trimmed URL': [z.url().max(10), '\u00a0http://a.b ', 'a'],
  'a coerced number': [z.object({ n: z.coerce.number().int().max(9) }), { n: '5' }, { n: 10 }],
  'text for a coerced number': [z.coerce.number(), true, 'five'],
  'a coerced date': [z.object({ at: z.coerce.date() }), { at: null }, {}],
  'a coerced text': [z.coerce.string().min(2), 12, 'a'],
  'a preprocessed value': [
    z.object({ n: z.preprocess(Number, z.number()), s: z.string() }),
    { n: '5', s: '' },
    { n: 5 }
  ],
  'a caught error': [z.object({ n: z.number().catch(0), s: z.string() }), { s: '' }, { n: 1 }],
  'a default and an unknown key': [z.object({ n: z.number().default(0) }), { other: 1 }, { n: '' }],
  'valibot, changed items': [
    valibot(
      v.pipe(
        v.array(v.pipe(v.string(), v.minLength(1), v.trim(), v.maxLength(1))),
        v.filterItems((it) => it !== ''),
        v.maxLength(1)
      )
    ),
    [' a ', ' '],
    ['']
  ],
  'valibot, a pattern with flags': [valibot(v.pipe(v.string(), v.domain())), 'Example.COM', 1],
  'valibot, a lenient date': [valibot(v.pipe(v.string(), v.isoDate())), '2023-06-31', 1],
  'valibot, a fallback': [
    valibot(v.object({ n: v.fallback(v.pipe(v.number(), v.minValue(0)), 0), fallback: v.string() })),
    { n: 'a', fallback: '' },
    { n: 1 }
  ],
  'valibot, a short tuple': [valibot(v.tuple([v.string(), v.optional(v.number())])), ['a'], []],
  'valibot, overlapping variants': [
    valibot(v.variant('k', [v.object({ k: v.literal('a') }), v.object({ k: v.string() })])),
    { k: 'a' },
    { k: 1 }
  ],
  'valibot, undefined': [valibot(v.object({ a: v.undefinedable(v.string()) })), { a: undefined }, { a: 1 }],
  'arktype, undefined': [
    type({ a: 'string | undefined', b: '(number | undefined)[]' }),
    { a: undefined, b: [undefined] },
    { a: '' }
  ],
  'arktype, a length': [type('string >= 3'), 'a\u{1f44d}', 'ab'],
  'arktype, deleted keys': [type({ '+': 'delete', a: /^a$/i }), { a: 'A', b: 1 }, { a: 1 }],
  'a list for an object': [type({ 'a?': 'number' }), [], 1],
  'a described format': [z.string().meta({ format: 'email' }), 'a', 1],
  'a loose record': [z.array(z.looseRecord(z.enum(['a']), z.number())), [{ a: 1, b: '' }], {}],
  'keys of either side': [
    z.array(z.object({ a: z.number() }).and(z.record(z.enum(['b']), z.number()))),
    [{ a: 1, b: 2 }],
    {}
  ],
  'valibot, a default for null': [valibot(v.pipe(v.nullable(v.number(), 1), v.integer())), null, 'a'],
  'rules after trim': [z.string().trim().min(1).max(1), ' a ', ''],
  'valibot, rules after trim': [valibot(v.pipe(v.string(), v.trim(), v.minLength(1), v.maxLength(1))), ' a ', ''],
  'arktype, text for a date': [type('string.date'), '2020-01-01', 1],
  'an infinite number': [valibot(v.number()), Number.POSITIVE_INFINITY, '1']
}

describe('the validator of an advertised schema', () => {
  for (const [name, [original, valid, invalid]] of Object.entries(CASES)) {
    it(`agrees with the original on ${name}`, async () => {
      const advertised = schemaValidator(JSON.parse(JSON.stringify(inputSchemaOf(original, true))))
      for (const { '~standard': standard } of [original, advertised]) {
        assert.equal((await standard.validate(valid)).issues, undefined, `${standard.vendor}: ${inspect(valid)}`)
        assert.ok((await standard.validate(invalid)).issues, `${standard.vendor}: ${inspect(invalid)}`)
      }
    })
  }
})

describe('the schema of a reply', () => {
  it('lets an MCP client accept what the validator does [slow]', () => {
    for (const [name, [original, valid]] of Object.entries(CASES)) {
      // These values have no faithful form in plain JSON.
      if (/infinite|like a tag|undefined|for an object/.test(name)) continue
      const check = new AjvJsonSchemaValidator().getValidator(JSON.parse(JSON.stringify(replySchemaOf(original))))
      assert.equal(check(JSON.parse(JSON.stringify(toJson(valid).value))).errorMessage, undefined, name)
    }
  })
})
