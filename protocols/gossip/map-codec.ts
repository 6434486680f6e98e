/** Encodes and decodes the changes and anti-entropy frames of gossip maps. */

import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MeshError } from '../errors.ts'
import {
  BUCKETS,
  FRAME,
  MAX_GAPS,
  MAX_KEY_BYTES,
  MAX_KEYS,
  MAX_MAP_NAME_BYTES,
  MAX_PEER_BYTES,
  MAX_VALUE_BYTES,
  MAX_WRITERS
} from './constants.ts'
import { fields } from './fields.ts'
import type { Dot, MapCensus, MapChange, MapMessage, Seen } from './messages.ts'

/** A writer id is `<PeerId>/<incarnation>`. */
const MAX_WRITER_BYTES = MAX_PEER_BYTES + 16

/** Interns writer ids within a frame. A dot is encoded as a writer index and a sequence number. */
class Writers {
  readonly names: string[] = []
  readonly #places = new Map<string, number>()

  dots(dots: readonly Dot[]): number[] {
    const flat: number[] = []
    for (const { writer, number } of dots) flat.push(this.place(writer), number)
    return flat
  }

  place(writer: string): number {
    let place = this.#places.get(writer)
    if (place === undefined) {
      place = this.names.push(writer) - 1
      this.#places.set(writer, place)
    }
    return place
  }
}

/** Encodes a self-contained list of changes for a frame or a rumour. */
export function encodeChanges(changes: readonly MapChange[]): Uint8Array {
  const writers = new Writers()
  const rows = changes.map(({ key, cell, over }) => {
    const written = cell && [writers.place(cell.writer), cell.number, cell.time, cell.value]
    return [key, written ?? null, writers.dots(over)]
  })
  return pack([writers.names, rows])
}

/** Does not retain `bytes`. Throws `ERR_MALFORMED`. */
export function decodeChanges(bytes: Uint8Array): MapChange[] {
  const [names, rows] = fields.tuple(unpackControl(bytes), 2)
  const writers = writersOf(names)
  return fields.list(rows, MAX_KEYS, 'changes').map((row) => {
    const [name, written, over] = fields.tuple(row, 3)
    const key = fields.text(name, MAX_KEY_BYTES)
    return { key, cell: written === null ? undefined : cellOf(key, written, writers), over: dotsOf(over, writers) }
  })
}

/** Encodes a replica's causal context for storage. */
export function encodeSeen(seen: Seen): Uint8Array {
  return pack(seen)
}

/** `ERR_MALFORMED`. */
export function decodeSeen(bytes: Uint8Array): Seen {
  return seenOf(unpackControl(bytes))
}

export function encodeMapMessage(message: MapMessage): { kind: number; body: Uint8Array } {
  const { map } = message
  switch (message.kind) {
    case 'map-compare':
      return { kind: FRAME.mapCompare, body: pack([map, message.sum]) }
    case 'map-digest':
      return { kind: FRAME.mapDigest, body: pack([map, message.reply, message.sums, message.seen]) }
    case 'map-changes':
      return { kind: FRAME.mapChanges, body: pack([map, encodeChanges(message.changes)]) }
    case 'map-census': {
      const writers = new Writers()
      const buckets = message.buckets.map(({ bucket, dots }) => [bucket, writers.dots(dots)])
      return { kind: FRAME.mapCensus, body: pack([map, message.whole, message.seen, writers.names, buckets]) }
    }
  }
}

/** Does not retain `body`. Throws `ERR_MALFORMED` or `ERR_PROTOCOL`. */
export function decodeMapMessage(kind: number, body: Uint8Array): MapMessage {
  const value = unpackControl(body)
  switch (kind) {
    case FRAME.mapCompare: {
      const [map, sum] = fields.tuple(value, 2)
      return { kind: 'map-compare', map: nameOf(map), sum: fields.count(sum) }
    }
    case FRAME.mapDigest: {
      const [map, reply, sums, seen] = fields.tuple(value, 4)
      const counts = fields.tuple(sums, BUCKETS).map((sum) => fields.count(sum))
      return { kind: 'map-digest', map: nameOf(map), reply: fields.flag(reply), sums: counts, seen: seenOf(seen) }
    }
    case FRAME.mapChanges: {
      const [map, changes] = fields.tuple(value, 2)
      return { kind: 'map-changes', map: nameOf(map), changes: decodeChanges(fields.bytes(changes)) }
    }
    case FRAME.mapCensus:
      return censusOf(value)
    default:
      throw new MeshError('ERR_PROTOCOL', `gossip frame of unknown kind ${kind}`)
  }
}

function censusOf(value: unknown): MapCensus {
  const [map, whole, seen, names, buckets] = fields.tuple(value, 5)
  const writers = writersOf(names)
  let last = -1
  return {
    kind: 'map-census',
    map: nameOf(map),
    whole: fields.flag(whole),
    seen: seenOf(seen),
    buckets: fields.list(buckets, BUCKETS, 'buckets').map((row) => {
      const [number, dots] = fields.tuple(row, 2)
      const bucket = fields.count(number, 'a bucket', BUCKETS - 1)
      // Reject repeated buckets, because each one costs a full scan.
      if (bucket <= last) throw fields.malformed('ascending buckets')
      last = bucket
      return { bucket, dots: dotsOf(dots, writers) }
    })
  }
}

function nameOf(value: unknown): string {
  return fields.text(value, MAX_MAP_NAME_BYTES)
}

function writersOf(value: unknown): string[] {
  return fields.list(value, MAX_WRITERS, 'writers').map((writer) => fields.text(writer, MAX_WRITER_BYTES))
}

function writerAt(writers: readonly string[], place: unknown): string {
  const writer = writers[fields.count(place)]
  if (writer === undefined) throw fields.malformed('a valid writer index')
  return writer
}

function numberOf(value: unknown): number {
  const number = fields.count(value)
  if (number === 0) throw fields.malformed('a positive integer')
  return number
}

function cellOf(key: string, written: unknown, writers: readonly string[]): MapChange['cell'] {
  const [place, number, time, bytes] = fields.tuple(written, 4)
  const writer = writerAt(writers, place)
  // Copy, so that a long-lived value does not retain the frame.
  const value = fields.bytes(bytes, MAX_VALUE_BYTES).slice()
  return { key, writer, number: numberOf(number), time: fields.count(time), value }
}

function dotsOf(value: unknown, writers: readonly string[]): Dot[] {
  const flat = fields.list(value, 2 * MAX_GAPS, 'writes')
  if (flat.length % 2 === 1) throw fields.malformed('pairs of writer and number')
  const dots: Dot[] = []
  for (let i = 0; i < flat.length; i += 2) {
    dots.push({ writer: writerAt(writers, flat[i]), number: numberOf(flat[i + 1]) })
  }
  return dots
}

function seenOf(value: unknown): Seen {
  return fields.list(value, MAX_WRITERS, 'writers').map((entry) => {
    const [writer, ranges] = fields.tuple(entry, 2)
    return [fields.text(writer, MAX_WRITER_BYTES), fields.ranges(ranges, MAX_GAPS)] as const
  })
}
