/** Rate-limits each peer's inbound DHT messages and bytes. */

import type { Startable, StreamHandler } from '@libp2p/interface'
import type { KadDHTComponents } from '@libp2p/kad-dht'
import { KAD_PROTOCOL, TABLE_BYTES, TABLE_MESSAGES } from '../../../protocols/directory/constants.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { systemClock } from '../../system/clock.ts'
import { PeerQuota } from '../core/peer-quota.ts'
import { withMember } from '../with-member.ts'
import { guardError } from './guard-error.ts'

type Registrar = KadDHTComponents['registrar']
export type DhtRefused = (peer: string, error: MeshError) => void

const limitedHandlers = new WeakSet<StreamHandler>()

/** Counts LEB128 length-prefixed messages in a byte stream. */
class MessageCounter {
  /** Bytes remaining in the current message. */
  #left = 0
  #length = 0
  #shift = 0

  count(bytes: Uint8Array): number {
    let messages = 0
    for (let at = 0; at < bytes.length; ) {
      if (this.#left > 0) {
        const skipped = Math.min(this.#left, bytes.length - at)
        this.#left -= skipped
        at += skipped
        continue
      }
      const byte = bytes[at++]!
      this.#length += (byte & 0x7f) * 2 ** this.#shift
      this.#shift += 7
      if (byte >= 0x80) continue
      messages++
      this.#left = this.#length
      this.#length = this.#shift = 0
    }
    return messages
  }
}

/** Errors with which the DHT rejects invalid input. */
const VIOLATION_NAMES = new Set(['InvalidMessageError', 'InvalidParametersError'])

/** Undefined if the error is not the peer's fault. */
function violationOf(error: Error | undefined): MeshError | undefined {
  if (error === undefined || error instanceof MeshError) return error
  return VIOLATION_NAMES.has(error.name) ? new MeshError('ERR_MALFORMED', error.message, { cause: error }) : undefined
}

/**
 * Records cost memory and queries cost peer store lookups, and libp2p limits neither. A peer that exceeds the limit or
 * sends invalid data loses the stream and is reported to `refused`.
 */
export function limitDhtRequests(registrar: Registrar, refused: DhtRefused): Registrar {
  const bytes = new PeerQuota(TABLE_BYTES, systemClock.monotonic())
  const messages = new PeerQuota(TABLE_MESSAGES, systemClock.monotonic())
  const guarded =
    (handler: StreamHandler): StreamHandler =>
    (stream, connection) => {
      const peer = connection.remotePeer.toString()
      const counter = new MessageCounter()
      stream.addEventListener('message', ({ data }) => {
        const now = systemClock.monotonic()
        const begun = counter.count(data.subarray())
        if (bytes.take(peer, data.byteLength, now) && messages.take(peer, begun, now)) return
        stream.abort(new MeshError('ERR_LIMIT', `${peer} exceeded the DHT rate limit`))
      })
      stream.addEventListener('close', ({ local, error }) => {
        const violation = local === true ? violationOf(error) : undefined
        if (violation !== undefined) refused(peer, violation)
      })
      return handler(stream, connection)
    }
  const handle: Registrar['handle'] = (protocol, handler, options) => {
    const limited = guarded(handler)
    limitedHandlers.add(limited)
    return registrar.handle(protocol, limited, options)
  }
  return withMember(registrar, 'handle', handle)
}

/** A libp2p service that fails the start if the DHT registered its handler without the limiter. */
export function dhtLimiterCheck({ registrar }: { registrar: Registrar }): Startable {
  return {
    start() {},
    stop() {},
    afterStart() {
      if (limitedHandlers.has(registrar.getHandler(KAD_PROTOCOL).handler)) return
      throw guardError('the DHT rate limit', '@libp2p/kad-dht')
    }
  }
}
