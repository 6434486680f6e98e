/** Encodes and decodes relay notices. */

import { MeshError } from '../errors.ts'
import { pack, unpack } from '../overlay/pack.ts'
import { RELAY_LIMITS } from './constants.ts'

export type RelayLimit = (typeof RELAY_LIMITS)[number]

export interface RelayNotice {
  readonly limit: RelayLimit
  /** The limit's setting. 0 for `peers`. */
  readonly value: number
  /** The other end of the connection, or the receiver itself if its reservation was refused. */
  readonly peer: string
}

export function encodeNotice({ limit, value, peer }: RelayNotice): Uint8Array {
  return pack([limit, value, peer])
}

/** Throws `ERR_MALFORMED`. */
export function decodeNotice(bytes: Uint8Array): RelayNotice {
  const fields = unpack(bytes)
  const [limit, value, peer] = Array.isArray(fields) ? fields : []
  const isPeer = typeof peer === 'string' && /^\w{1,128}$/.test(peer)
  if (!RELAY_LIMITS.includes(limit) || !Number.isSafeInteger(value) || value < 0 || !isPeer)
    throw new MeshError('ERR_MALFORMED', 'The relay notice is malformed.')
  return { limit, value: value || 0, peer }
}
