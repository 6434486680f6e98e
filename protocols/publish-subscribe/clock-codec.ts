/** Encodes and decodes the frames with which a node reads a peer's steady clock. */

import * as b from '../envelope/control/binary-fields.ts'

/** The body of both frames. `time` is 0 in a query. */
export const { encode: encodeClock, decode: decodeClock } = b.codecOf(b.struct({ token: b.count, time: b.count }))
