/** Validates the arguments of `node.agent()` and installs the initial handlers. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_NAME_BYTES } from '../../../protocols/point-to-point/constants.ts'
import { isOAuthName, RESERVED_NAME } from '../../base/core/oauth-name.ts'
import type { Agent } from '../agent.ts'
import type { AgentHandlers, Grouped, HandlerOptions, Receiver, RequestHandler, WithOptions } from '../types.ts'

const KEYS = new Set([
  'receive',
  'handle',
  'coordinated',
  'placed',
  'overflow',
  'highWatermark',
  'lowWatermark',
  'maxQueue',
  'redirect',
  'signal',
  'timeout'
])

/** Throws `ERR_CONFIG` naming the key. */
export function checkHandlers(handlers: AgentHandlers): AgentHandlers {
  if (!isRecord(handlers)) throw invalidDefinition('handlers', 'must be an object')
  const { receive, handle } = handlers
  for (const key of Object.keys(handlers)) if (!KEYS.has(key)) throw invalidDefinition(key, 'is not supported')
  if (receive !== undefined && !isHandler(receive) && !isRecord(receive)) {
    throw invalidDefinition('receive', 'must be a function, or an object of functions by message type')
  }
  if (handle !== undefined && (!isRecord(handle) || isHandler(handle))) {
    throw invalidDefinition('handle', 'must be an object of functions by message type')
  }
  for (const key of ['coordinated', 'placed'] as const) {
    if (!isGrouped(handlers[key])) throw invalidDefinition(key, 'must be true, false or { group }')
  }
  if (isEnabled(handlers.placed)) checkPlaced(handlers, handlers.placed)
  return handlers
}

export function installHandlers(agent: Agent, { receive, handle }: AgentHandlers): void {
  if (isHandler(receive)) agent.receive(...optionsOf<Receiver>(receive))
  else for (const [type, given] of Object.entries(receive ?? {})) agent.receive(type, ...optionsOf<Receiver>(given))
  for (const [type, given] of Object.entries(handle ?? {})) agent.handle(type, ...optionsOf<RequestHandler>(given))
}

/** Distinguishes a function or `[handler, options]` pair from an object of handlers. */
function isHandler(value: unknown): value is WithOptions<Receiver> {
  return typeof value === 'function' || Array.isArray(value)
}

function optionsOf<Handler>(given: WithOptions<Handler>): [Handler, HandlerOptions?] {
  return Array.isArray(given) ? (given as [Handler, HandlerOptions]) : [given as Handler]
}

function isRecord(value: unknown): boolean {
  return typeof value === 'object' && value !== null
}

function isGrouped(value: unknown): value is Grouped | undefined {
  if (value === undefined || typeof value === 'boolean') return true
  if (typeof value !== 'object' || value === null || Object.keys(value).join() !== 'group') return false
  return isRecord((value as { group: unknown }).group)
}

export function isEnabled(value: Grouped | undefined): value is Exclude<Grouped, false> {
  return value !== undefined && value !== false
}

/** Returns undefined for the control plane. */
export function groupOf(value: Exclude<Grouped, false>): unknown {
  return value === true ? undefined : value.group
}

function checkPlaced({ coordinated }: AgentHandlers, placed: Exclude<Grouped, false>): void {
  const agreed = coordinated === undefined || (isEnabled(coordinated) && nameOf(coordinated) === nameOf(placed))
  if (!agreed) throw invalidDefinition('coordinated', 'must be omitted or name the same group as placed')
}

function nameOf(value: Exclude<Grouped, false>): string | undefined {
  return value === true ? undefined : value.group.name
}

function invalidDefinition(key: string, why: string): MeshError {
  return new MeshError('ERR_CONFIG', `Invalid agent definition: ${key} ${why}`, { details: { key } })
}

/** Throws `ERR_CONFIG`. */
export function checkName(name: string): void {
  const valid =
    typeof name === 'string' &&
    name !== '' &&
    name.isWellFormed() &&
    Buffer.byteLength(name) <= MAX_NAME_BYTES &&
    !/\p{Cc}/u.test(name)
  if (!valid) {
    const message = `An agent name must be a string of 1 to ${MAX_NAME_BYTES} bytes without control characters.`
    throw new MeshError('ERR_CONFIG', message, { details: { key: 'name' } })
  }
  if (isOAuthName(name)) {
    throw new MeshError('ERR_CONFIG', `The agent name "${name}" ${RESERVED_NAME}.`, { details: { key: 'name' } })
  }
}
