import assert from 'node:assert/strict'
import { isProxy } from 'node:util/types'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import { maxDecodedBytes } from '../../src/base/decode-budget.ts'
import { limitFor, runValidator } from '../../src/contracts/run-validator.ts'

describe('runValidator with large data', () => {
  it('allows two copies of data that a raised limit admits, until the heap is nearly full [slow]', () => {
    const max = maxDecodedBytes()
    const row = new Array(1_024).fill('text')
    const isExcessive = limitFor(new Array(Math.ceil((0.75 * max) / (32 * row.length))).fill(row))
    assert.equal(isExcessive(1.4 * max, 3 * max), false)
    assert.equal(isExcessive(1.6 * max, 3 * max), true)
    assert.equal(isExcessive(1.4 * max, 3.5 * max), true)
    assert.deepEqual([limitFor(row)(max, 4 * max), limitFor(row)(max + 1, max + 1)], [false, true])
  })

  const large = (): { items: number[] } => ({ items: new Array(70_000).fill(1) })

  it('gives the output of the Standard Schema, without proxies [slow]', async () => {
    const schemas: StandardSchemaV1[] = [
      z.object({ items: z.array(z.number().min(1)), added: z.string().default('x') }),
      z.object({ items: z.union([z.array(z.string()), z.array(z.number())]) }),
      z.record(z.string(), z.unknown()),
      z.any().transform((data) => data),
      z.any().transform((data) => structuredClone(data)),
      z.any().refine(async ({ items }) => items.length > 0),
      v.objectAsync({
        items: v.pipeAsync(
          v.array(v.number()),
          v.checkAsync(async () => true)
        )
      }),
      type({ items: 'number[]' })
    ]
    for (const schema of schemas) {
      const { value } = (await runValidator(schema, large())) as { value: { items: number[] } }
      assert.deepEqual(value, ((await schema['~standard'].validate(large())) as { value: unknown }).value)
      assert.deepEqual([isProxy(value), isProxy(value.items)], [false, false])
    }
  })

  it('stops zod and valibot at the first issue', async () => {
    for (const schema of [z.object({ items: z.array(z.string()) }), v.object({ items: v.array(v.string()) })])
      assert.equal((await runValidator(schema, large())).issues?.length, 1)
  })

  it('accepts frozen data, and passes on what a validator throws', async () => {
    assert.equal((await runValidator(type({ items: 'number[]' }), Object.freeze(large()))).issues, undefined)
    const throwing = z.any().refine(() => assert.fail('from the validator'))
    await assert.rejects(async () => runValidator(throwing, large()), /from the validator/)
  })
})
