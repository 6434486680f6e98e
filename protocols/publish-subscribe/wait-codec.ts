/** Encodes and decodes the frames that detect and resolve deadlocks of backpressure. */

import * as b from '../envelope/control/binary-fields.ts'
import { MAX_PEER_BYTES, MAX_WAIT_NAME_BYTES } from './constants.ts'
import type { WaitPass, WaitProbe } from './messages.ts'

export const { encode: encodeProbe, decode: decodeProbe } = b.codecOf<WaitProbe>(
  b.struct({
    via: b.indexed(['stream', 'link', 'queue', 'agent']),
    name: b.text(MAX_WAIT_NAME_BYTES),
    waiter: b.count,
    maxAge: b.count,
    initiator: b.text(MAX_PEER_BYTES),
    consumer: b.count,
    serial: b.count,
    room: b.count,
    presumed: b.flag
  })
)

export const { encode: encodePass, decode: decodePass } = b.codecOf<WaitPass>(
  b.struct({ waiter: b.count, reason: b.indexed(['progress', 'cycle', 'exhausted']), bytes: b.count })
)
