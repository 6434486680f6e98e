/** Encodes and decodes the frames and membership entries of shared rate limits. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MeshError } from '../errors.ts'
import { Kind, MAX_FRAME_BYTES, MAX_ID_BYTES, MAX_KEY_BYTES, MAX_NEEDS, MAX_RESERVED, MAX_TOKENS } from './constants.ts'
import type { Quota, RateEntry, RateMessage } from './messages.ts'

const fields = new Fields('rate-limits')

export function encodeRateMessage(message: RateMessage): Uint8Array {
  return pack(fieldsOf(message))
}

function fieldsOf(message: RateMessage): unknown[] {
  const { id, stamp } = message
  switch (message.kind) {
    case 'call':
      return [id, stamp]
    case 'pledge':
      return [id, stamp, message.sharers, message.fresh]
    case 'ask':
      return [id, stamp, message.key, message.needs, message.ahead, message.patient]
    case 'grant':
      return [id, stamp, message.key, message.tokens, message.remaining]
  }
}

/** Does not retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeRateMessage(kind: number, body: Uint8Array): RateMessage {
  if (body.byteLength > MAX_FRAME_BYTES) throw fields.malformed('a shorter frame')
  switch (kind) {
    case Kind.call: {
      const [id, stamp] = fields.tuple(unpackControl(body), 2)
      return { kind: 'call', ...addressed(id, stamp) }
    }
    case Kind.pledge: {
      const [id, stamp, sharers, fresh] = fields.tuple(unpackControl(body), 4)
      if (fields.count(sharers) === 0) throw fields.malformed('at least one sharer')
      return { kind: 'pledge', ...addressed(id, stamp), sharers: fields.count(sharers), fresh: fields.flag(fresh) }
    }
    case Kind.ask: {
      const [id, stamp, key, needs, ahead, patient] = fields.tuple(unpackControl(body), 6)
      return {
        kind: 'ask',
        ...addressed(id, stamp),
        key: fields.text(key, MAX_KEY_BYTES),
        needs: needsOf(needs),
        ahead: tokens(ahead),
        patient: fields.flag(patient)
      }
    }
    case Kind.grant: {
      const [id, stamp, key, given, remaining] = fields.tuple(unpackControl(body), 5)
      return {
        kind: 'grant',
        ...addressed(id, stamp),
        key: fields.text(key, MAX_KEY_BYTES),
        tokens: tokens(given),
        remaining: tokens(remaining)
      }
    }
    default:
      throw new MeshError('ERR_PROTOCOL', `rate-limits frame of unknown kind ${kind}`)
  }
}

/** Parses a peer's membership entry. Returns undefined if it is invalid. */
export function readRateEntry(value: unknown): RateEntry | undefined {
  const quota = readQuota(value)
  if (quota === undefined) return undefined
  const { life, among, declared, reserved, reach } = value as Partial<Record<keyof RateEntry, unknown>>
  if (!isWhole(life)) return undefined
  const optional = {
    ...(among !== undefined && { among: isWhole(among) ? among : undefined }),
    ...(declared !== undefined && { declared: readQuota(declared) }),
    ...(reserved !== undefined && { reserved: isReservation(reserved) ? reserved : undefined }),
    ...(reach !== undefined && { reach: isWhole(reach) && reach > 0 ? reach : undefined })
  }
  return Object.values<unknown>(optional).includes(undefined) ? undefined : { ...quota, life, ...optional }
}

function readQuota(value: unknown): Quota | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  const { capacity, refillRate, burst } = value as Partial<Record<keyof Quota, unknown>>
  if (!isTokens(capacity) || capacity === 0 || !isTokens(burst) || typeof refillRate !== 'number') return undefined
  return refillRate > 0 && Number.isFinite(refillRate) ? { capacity, refillRate, burst } : undefined
}

function isReservation(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= MAX_RESERVED
}

function addressed(id: unknown, stamp: unknown): { id: string; stamp: number } {
  if (id === '') throw fields.malformed('an id')
  return { id: fields.text(id, MAX_ID_BYTES), stamp: fields.count(stamp) }
}

function needsOf(value: unknown): number[] {
  return fields.list(value, MAX_NEEDS, 'needs').map((need) => {
    const above = tokens(need)
    if (above === 0) throw fields.malformed('needs above 0')
    return above
  })
}

function tokens(value: unknown): number {
  if (!isTokens(value)) throw fields.malformed('tokens')
  return value
}

function isTokens(value: unknown): value is number {
  return isWhole(value) && value <= MAX_TOKENS
}

function isWhole(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
