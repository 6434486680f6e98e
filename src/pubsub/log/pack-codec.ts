/** The file formats of a compacted log. Decoders throw `ERR_MALFORMED`. */

import * as b from '../../../protocols/envelope/control/binary-fields.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { MAX_TOPIC_BYTES } from '../../../protocols/publish-subscribe/constants.ts'
import type { PackEntry } from './core/compacted-log.ts'

const INDEX = b.struct({
  version: b.integer(1, 1),
  logId: b.count,
  through: b.count,
  unknownThrough: b.count,
  nextId: b.count,
  /** The runs that wrote the entries up to `through`. */
  history: b.list(b.struct({ run: b.count, sequence: b.count })),
  packs: b.list(b.struct({ id: b.count, last: b.count })),
  evicted: b.list(b.pair(b.name(MAX_TOPIC_BYTES), b.struct({ last: b.count, time: b.count })))
})

export type PackIndex = b.Infer<typeof INDEX>

export const { encode: encodePackIndex, decode: decodePackIndex } = b.codecOf(INDEX)

/** Each entry refers to its topic and its head by their position in the lists. */
const PACK = b.codecOf(
  b.struct({
    topics: b.list(b.name(MAX_TOPIC_BYTES)),
    heads: b.list(b.bytes()),
    entries: b.list(
      b.struct({ sequence: b.count, time: b.count, size: b.count, topic: b.count, head: b.count, rest: b.bytes() })
    )
  })
)

const NO_HEAD = new Uint8Array(0)

export function encodePack(all: readonly PackEntry[]): Uint8Array {
  const [topics, heads] = [new Map<string, number>(), new Map<Uint8Array, number>()]
  const entries = all.map(({ sequence, time, size, topic, head = NO_HEAD, rest }) => {
    return { sequence, time, size, topic: intern(topics, topic), head: intern(heads, head), rest }
  })
  return PACK.encode({ topics: [...topics.keys()], heads: [...heads.keys()], entries })
}

export function decodePack(bytes: Uint8Array): PackEntry[] {
  const { topics, heads, entries } = PACK.decode(bytes)
  return entries.map(({ sequence, time, size, topic, head, rest }, i) => {
    if (topic >= topics.length || head >= heads.length || sequence <= (entries[i - 1]?.sequence ?? 0))
      throw new MeshError('ERR_MALFORMED', `Entry ${sequence} of a pack is out of order, or has no topic or head.`)
    return { sequence, time, size, topic: topics[topic]!, head: heads[head], rest }
  })
}

function intern<T>(positions: Map<T, number>, value: T): number {
  return positions.get(value) ?? positions.set(value, positions.size).size - 1
}
