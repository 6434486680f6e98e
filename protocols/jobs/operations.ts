/** How an agent instance announces the types that it handles. */

// A named import of `crc32` would fail on an old Node.js before the version check can explain why.
import * as zlib from 'node:zlib'
import { MAX_DURATION_MS } from '../discovery/constants.ts'
import type { OperationDescription } from '../discovery/messages.ts'
import type { Operation } from './messages.ts'

/** The kind of handler that a call needs. */
export type HandlerKind = 'receive' | 'handle'

/** An instance with more handlers announces none of them, and is then taken to handle every type. */
export const MAX_ANNOUNCED_OPERATIONS = 256

const NO_DURATIONS: ReadonlyMap<number, number> = new Map()

/** A checksum instead of the name, so that announcements stay small. `type` is `*` for a catch-all handler. */
export function operationId(kind: HandlerKind, type: string): number {
  return zlib.crc32(`${kind}:${type}`)
}

export function operationOf(kind: HandlerKind, type: string): Operation {
  const counterpart = operationId(kind === 'receive' ? 'handle' : 'receive', type)
  return { type, id: operationId(kind, type), catchAll: operationId(kind, '*'), counterpart }
}

/**
 * A replicated job runs in either kind of handler. Its own id keeps a refusal of an ordinary message from affecting it.
 */
export function jobOperationOf(type: string): Operation {
  const { id, catchAll, counterpart } = operationOf('receive', type)
  return {
    type,
    id: zlib.crc32(`job:${type}`),
    catchAll,
    counterpart,
    alternatives: [id, counterpart, operationId('handle', '*')]
  }
}

/** Reads the `types` of an agent's announcement. Returns undefined if they are missing or invalid. */
export function parseOperations(announcement: unknown): ReadonlySet<number> | undefined {
  const types = (announcement as { types?: unknown } | null | undefined)?.types
  if (!Array.isArray(types) || types.length > MAX_ANNOUNCED_OPERATIONS) return undefined
  return types.every(Number.isInteger) ? new Set(types) : undefined
}

/** The `durations` to announce for these operations: pairs of an operation's id and its `maxDuration`. */
export function durationsOf(operations: readonly OperationDescription[]): [id: number, ms: number][] {
  const requests = operations.filter(({ kind }) => kind !== 'message')
  // A type without an entry would take that of the catch-all handler.
  const hasCatchAll = requests.some(({ type, maxDuration }) => type === '*' && maxDuration !== undefined)
  return requests
    .filter(({ maxDuration }) => hasCatchAll || maxDuration !== undefined)
    .slice(0, MAX_ANNOUNCED_OPERATIONS)
    .map(({ type, maxDuration = 0 }) => [operationId('handle', type), maxDuration])
}

/** Reads the `durations` of an agent's announcement, in ms by operation id. Invalid ones count as missing. */
export function parseDurations(announcement: unknown): ReadonlyMap<number, number> {
  const pairs = (announcement as { durations?: unknown } | null | undefined)?.durations
  const isPair = (pair: unknown): boolean => Array.isArray(pair) && Number.isInteger(pair[0]) && isMaxDuration(pair[1])
  const isValid = Array.isArray(pairs) && pairs.length <= MAX_ANNOUNCED_OPERATIONS && pairs.every(isPair)
  return isValid && pairs.length > 0 ? new Map(pairs) : NO_DURATIONS
}

function isMaxDuration(ms: unknown): boolean {
  return typeof ms === 'number' && ms >= 0 && ms <= MAX_DURATION_MS
}
