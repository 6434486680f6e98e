import { pack, unpack } from '../../../../protocols/envelope/messagepack/messagepack.ts'
import { withOwnBytes } from './copy-bytes.ts'
import { integerOf, listOf, malformed, textOf } from './validation.ts'

/**
 * Snapshot encoding: a series of frames, each a 4-byte big-endian length followed by MessagePack. The header is
 * `[FORMAT, [name, count, ...]]`. Each part follows as `[name, items]` frames totalling `count` items, or as one
 * `[name, state]` frame if its state is not an array and `count` is -1.
 */
const FORMAT = 1
const NO_LIST = -1

/** Keeps the encoding time of one frame short. */
const MAX_FRAME_ITEMS = 256

export type PartState = readonly [name: string, state: unknown]

/**
 * Encodes a state that is not an array at once, since later commands may change it. The items of an array are encoded
 * one frame per iteration. Throws `ERR_UNREPRESENTABLE` with a path that starts with the part's name.
 */
export function framesOf(states: readonly PartState[]): Iterable<Uint8Array> {
  const counts = states.flatMap(([name, state]) => [name, Array.isArray(state) ? state.length : NO_LIST])
  const parts = states.map(([name, state]) =>
    Array.isArray(state) ? itemFrames(name, state.slice()) : [frame([name, state], name)]
  )
  return concatenate([[frame([FORMAT, counts])], ...parts])
}

function* concatenate(parts: readonly Iterable<Uint8Array>[]): Generator<Uint8Array, void> {
  for (const frames of parts) yield* frames
}

function* itemFrames(name: string, items: readonly unknown[]): Generator<Uint8Array, void> {
  for (let from = 0; from < items.length; from += MAX_FRAME_ITEMS) {
    yield frame([name, items.slice(from, from + MAX_FRAME_ITEMS)], name)
  }
}

export function join(frames: Iterable<Uint8Array>): Uint8Array {
  const all = [...frames]
  const bytes = new Uint8Array(all.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const one of all) {
    bytes.set(one, at)
    at += one.length
  }
  return bytes
}

/** Decodes all parts without sharing memory with `bytes`. Throws `ERR_MALFORMED` for missing or extra data. */
export function statesOf(bytes: Uint8Array): PartState[] {
  const frames = new FrameReader(bytes)
  const [format, announced] = frames.next()
  if (format !== FORMAT) throw malformed(`unsupported snapshot format; expected ${FORMAT}`)
  const names = listOf(announced, 'the parts')
  const states: PartState[] = []
  for (let i = 0; i < names.length; i += 2) {
    const name = textOf(names[i], 'the name of a part')
    states.push([name, stateOf(frames, name, integerOf(names[i + 1], 'the item count', NO_LIST))])
  }
  if (!frames.ended) throw malformed('the snapshot has trailing data')
  return states
}

function stateOf(frames: FrameReader, name: string, count: number): unknown {
  if (count === NO_LIST) return frames.of(name)
  const items: unknown[] = []
  while (items.length < count) for (const item of nonEmptyItems(frames.of(name))) items.push(item)
  if (items.length > count) throw malformed(`part ${name} has more items than its header declares`)
  return items
}

function nonEmptyItems(items: unknown): readonly unknown[] {
  const some = listOf(items, 'the items of a part')
  if (some.length === 0) throw malformed('a frame without items')
  return some
}

function frame(content: unknown, root?: string): Uint8Array {
  // `toJSON` is not applied: a replica restored from its result would differ from the others.
  const packed = pack(content, root, false)
  const bytes = new Uint8Array(4 + packed.length)
  new DataView(bytes.buffer).setUint32(0, packed.length)
  bytes.set(packed, 4)
  return bytes
}

class FrameReader {
  readonly #bytes: Uint8Array
  #at = 0

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  get ended(): boolean {
    return this.#at === this.#bytes.length
  }

  next(): readonly unknown[] {
    const bytes = this.#bytes
    const start = this.#at + 4
    if (start > bytes.length) throw malformed('the snapshot is truncated')
    const end = start + new DataView(bytes.buffer, bytes.byteOffset + this.#at, 4).getUint32(0)
    if (end > bytes.length) throw malformed('the snapshot is truncated')
    this.#at = end
    return listOf(withOwnBytes(unpack(bytes.subarray(start, end)), Infinity), 'a frame')
  }

  /** Reads the next frame, which must belong to `part`. */
  of(part: string): unknown {
    const [name, content, ...more] = this.next()
    if (name !== part || more.length > 0) throw malformed(`expected a frame of part ${part}`)
    return content
  }
}
