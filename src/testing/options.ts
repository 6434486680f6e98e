/** Validates the options of `createMesh`. Unchecked values, such as a loss above 1, would hang the simulation. */

import * as v from 'valibot'
import { MeshError } from '../../protocols/errors.ts'
import { MAX_MEMBERS } from '../../protocols/raft/constants.ts'

const whole = (least: number) => v.pipe(v.number(), v.safeInteger(), v.minValue(least))
const duration = v.pipe(v.number(), v.finite(), v.minValue(0))
const latency = v.pipe(
  v.tuple([duration, duration]),
  v.check(([min, max]) => min <= max)
)

const chance = v.pipe(v.number(), v.minValue(0), v.maxValue(1))
const loss = v.pipe(v.number(), v.minValue(0), v.ltValue(1))
const rate = v.pipe(v.number(), v.gtValue(0))

const link = v.strictObject({
  bandwidth: v.optional(v.union([rate, v.strictObject({ up: rate, down: rate })])),
  latency: v.optional(latency),
  loss: v.optional(loss)
})

const disk = v.strictObject({
  syncLatency: v.optional(latency),
  readLatency: v.optional(duration),
  syncFailure: v.optional(chance),
  writeFailure: v.optional(chance),
  capacity: v.optional(v.pipe(v.number(), v.minValue(0))),
  readOnly: v.optional(v.boolean())
})

const options = v.strictObject({
  nodes: v.union([v.pipe(whole(1), v.maxValue(10_000)), v.array(v.record(v.string(), v.unknown()))]),
  controlPlane: v.optional(v.strictObject({ voters: v.pipe(v.array(whole(0)), v.maxLength(MAX_MEMBERS)) })),
  seed: v.optional(v.pipe(v.number(), v.finite())),
  ready: v.optional(v.boolean()),
  latency: v.optional(latency),
  loss: v.optional(loss),
  retransmission: v.optional(duration),
  duplication: v.optional(chance),
  replay: v.optional(chance),
  clockSkew: v.optional(duration),
  bandwidth: v.optional(rate),
  fragmentation: v.optional(chance),
  timeout: v.optional(duration),
  transports: v.optional(v.pipe(v.array(v.picklist(['memory', 'tcp', 'quic', 'relay'])), v.minLength(1))),
  datagrams: v.optional(v.boolean()),
  disks: v.optional(v.union([v.boolean(), disk]))
})

const RULES = {
  nodes: 'must be an integer from 1 to 10,000, or an array of node options',
  controlPlane: 'must be { voters } with an array of node indexes',
  seed: 'must be a number',
  ready: 'must be true or false',
  latency: 'must be [min, max] in ms, such as [1, 20]',
  loss: 'must be at least 0 and less than 1',
  retransmission: 'must be a number of ms',
  duplication: 'must be a number from 0 to 1',
  replay: 'must be a number from 0 to 1',
  clockSkew: 'must be a number of ms',
  bandwidth: 'must be a number of bytes per second, above 0',
  fragmentation: 'must be a number from 0 to 1',
  timeout: 'must be a number of ms',
  transports: "must be a list of 'memory', 'tcp', 'quic' and 'relay'",
  datagrams: 'must be true or false',
  disks:
    'must be true, false, or an object with any of syncLatency, readLatency, syncFailure, writeFailure, capacity and readOnly'
}

const LINK_RULES = {
  bandwidth: `${RULES.bandwidth}, or { up, down } with two such numbers`,
  latency: RULES.latency,
  loss: RULES.loss
}

/** Throws `ERR_CONFIG` naming the key. */
export function checkMeshOptions(given: unknown): void {
  check('createMesh', options, RULES, given)
}

/** Throws `ERR_CONFIG` naming the key. */
export function checkLink(given: unknown): void {
  check('setLink', link, LINK_RULES, given)
}

/** Throws `ERR_CONFIG` naming the key. */
export function checkMove(given: unknown): void {
  check('changeAddress', v.pick(options, ['transports']), { transports: RULES.transports }, given)
}

function check(call: string, schema: v.GenericSchema, rules: Readonly<Record<string, string>>, given: unknown): void {
  const result = v.safeParse(schema, given, { abortEarly: true })
  if (result.success) return
  const key = String(result.issues[0].path?.[0]?.key ?? 'options')
  const rule = rules[key] ?? (key === 'options' ? 'must be an object' : `is not an option of ${call}`)
  throw new MeshError('ERR_CONFIG', `${key} ${rule}`, { details: { key } })
}

/** Throws `ERR_CONFIG` unless `ms` is finite and non-negative. */
export function checkDuration(ms: unknown): void {
  if (v.is(duration, ms)) return
  throw new MeshError('ERR_CONFIG', `advance() takes a non-negative number of ms, not ${String(ms)}.`, {
    details: { key: 'ms' }
  })
}
