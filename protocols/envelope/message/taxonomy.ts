import { MeshError } from '../../errors.ts'
import type { Characteristics } from './message.ts'

/**
 * The built-in message types (phoenix.{domain}.{entity}.{action}) and their characteristics, which supply the defaults
 * for options that the sender omits.
 */

const CONTROL_PLANE = [
  'phoenix.cluster.node.join',
  'phoenix.cluster.node.leave',
  'phoenix.cluster.topology.update',
  'phoenix.agent.placement.request',
  'phoenix.agent.placement.response',
  'phoenix.agent.migration.start',
  'phoenix.agent.migration.complete'
] as const

const DATA_PLANE = [
  'phoenix.agent.message.send',
  'phoenix.agent.state.update',
  'phoenix.agent.action.execute',
  'phoenix.agent.action.result',
  'phoenix.agent.event.publish',
  'phoenix.agent.heartbeat.ping'
] as const

const OBSERVABILITY = [
  'phoenix.telemetry.metric.update',
  'phoenix.telemetry.trace.span',
  'phoenix.telemetry.log.entry',
  'phoenix.health.status.report',
  'phoenix.performance.measurement'
] as const

/** The allowed values of each characteristic. */
export const CHARACTERISTICS = {
  priority: ['low', 'normal', 'high', 'critical'],
  consistency: ['eventual', 'causal', 'strong'],
  ordering: ['none', 'causal', 'total'],
  delivery: ['at-most-once', 'at-least-once', 'exactly-once']
} as const satisfies { [K in keyof Characteristics]: readonly Characteristics[K][] }

const NAMES = ['priority', 'consistency', 'ordering', 'delivery'] as const

const registered = new Map<string, Readonly<Characteristics>>()
define(CONTROL_PLANE, { priority: 'high', consistency: 'strong', ordering: 'total', delivery: 'exactly-once' })
define(DATA_PLANE, { priority: 'normal', consistency: 'causal', ordering: 'causal', delivery: 'at-least-once' })
define(OBSERVABILITY, { priority: 'low', consistency: 'eventual', ordering: 'none', delivery: 'at-most-once' })

/** Defaults for unregistered types. */
const UNREGISTERED: Readonly<Characteristics> = Object.freeze({
  priority: 'normal',
  consistency: 'eventual',
  ordering: 'none',
  delivery: 'at-least-once'
})

function define(types: readonly string[], characteristics: Characteristics): void {
  for (const type of types) registered.set(type, Object.freeze(characteristics))
}

/**
 * Returns the default priority, consistency, ordering and delivery mode of a message type.
 *
 * @example
 * characteristicsOf('phoenix.cluster.node.join').delivery   // 'exactly-once'
 */
export function characteristicsOf(type: string): Readonly<Characteristics> {
  return registered.get(type) ?? UNREGISTERED
}

/**
 * Registers the characteristics of a type for the lifetime of the process. Messages of the type may already be in
 * flight, so a repeated registration must be identical. Omitted values default to those of an unregistered type.
 *
 * Throws `ERR_CONFIG` for an empty type or an invalid characteristic, and `ERR_ALREADY_REGISTERED` for a conflict.
 */
function register(type: string, given: Partial<Characteristics>): void {
  const characteristics = completed(given)
  check(type, characteristics)
  const before = registered.get(type)
  if (before === undefined) {
    const { priority, consistency, ordering, delivery } = characteristics
    registered.set(type, Object.freeze({ priority, consistency, ordering, delivery }))
  } else if (NAMES.some((name) => before[name] !== characteristics[name])) {
    throw new MeshError('ERR_ALREADY_REGISTERED', `${type} is already registered with different characteristics`, {
      details: { type, characteristics: before }
    })
  }
}

function completed(given: Partial<Characteristics>): Characteristics {
  if (typeof given !== 'object' || given === null) return given
  const defined = Object.entries(given).filter(([, value]) => value !== undefined)
  return { ...UNREGISTERED, ...Object.fromEntries(defined) }
}

function check(type: string, characteristics: Characteristics): void {
  if (typeof type !== 'string' || type === '')
    throw new MeshError('ERR_CONFIG', 'a message type must be a non-empty string')
  if (typeof characteristics !== 'object' || characteristics === null) {
    throw new MeshError('ERR_CONFIG', `the characteristics of ${type} must be an object`, { details: { type } })
  }
  for (const name of NAMES) {
    const allowed: readonly string[] = CHARACTERISTICS[name]
    if (!allowed.includes(characteristics[name])) {
      const message = `the ${name} of ${type} must be one of ${allowed.join(', ')}, not ${String(characteristics[name])}`
      throw new MeshError('ERR_CONFIG', message, { details: { type, key: name } })
    }
  }
  for (const name of Object.keys(characteristics)) {
    if (!(NAMES as readonly string[]).includes(name)) {
      throw new MeshError('ERR_CONFIG', `unknown characteristic ${name}; use ${NAMES.join(', ')}`, {
        details: { type, key: name }
      })
    }
  }
}

export interface MessageTypes {
  readonly controlPlane: readonly string[]
  readonly dataPlane: readonly string[]
  readonly observability: readonly string[]
  register(type: string, characteristics: Partial<Characteristics>): void
}

/** The built-in message types, and the registry for custom ones. */
export const messageTypes: MessageTypes = Object.freeze({
  controlPlane: Object.freeze(CONTROL_PLANE),
  dataPlane: Object.freeze(DATA_PLANE),
  observability: Object.freeze(OBSERVABILITY),
  register
})
