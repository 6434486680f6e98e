/** Encodes and decodes the changes and anti-entropy frames of gossip maps. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { BUCKETS, MAX_GAPS, MAX_KEY_BYTES, MAX_KEYS, MAX_NAMED_WRITERS, MAX_VALUE_BYTES } from './constants.ts'
import { type Cell, type Dot, EXTENTS, MAP_NAME, type MapCensus, type MapChange, SEEN, WRITER } from './messages.ts'

/** A census ends with the bucket that reaches `MAX_NAMED_WRITERS`. */
const WRITERS = f.list(WRITER, 2 * MAX_NAMED_WRITERS)
/** The index of a writer and a sequence number, for each dot. */
const DOTS = f.list(f.count, 2 * MAX_GAPS)
/** The value is a copy, so that it does not retain the frame. */
const CELL = f.struct({ place: f.count, number: f.integer(1), time: f.count, value: f.copiedBytes(MAX_VALUE_BYTES) })
const CHANGE = f.struct({ key: f.text(MAX_KEY_BYTES), cell: f.orNil(CELL), over: DOTS })

/** Repeated buckets are refused, because each one costs a full scan. */
const CENSUS_BUCKETS = f.refine(
  f.list(f.struct({ bucket: f.integer(0, BUCKETS - 1), dots: DOTS }), BUCKETS),
  'ascending buckets',
  (rows) => rows.every(({ bucket }, at) => at === 0 || bucket > rows[at - 1]!.bucket)
)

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

const CHANGES = f.convert(f.struct({ names: WRITERS, rows: f.list(CHANGE, MAX_KEYS) }), {
  decode: ({ names, rows }): readonly MapChange[] =>
    rows.map(({ key, cell, over }) => ({ key, cell: cell && cellOf(key, cell, names), over: dotsOf(over, names) })),
  encode(changes) {
    const writers = new Writers()
    const rows = changes.map(({ key, cell, over }) => {
      return { key, cell: cell && { ...cell, place: writers.place(cell.writer) }, over: writers.dots(over) }
    })
    return { names: writers.names, rows }
  }
})

const changeLists = codecOf('list of map changes', CHANGES)

/** Encodes a self-contained list of changes for a frame or a rumour. */
export const encodeChanges = changeLists.encode

/** Does not retain `bytes`. Throws `ERR_MALFORMED`. */
export const decodeChanges = changeLists.decode as (bytes: Uint8Array) => MapChange[]

/** A replica stores its causal context in this form. */
export const { encode: encodeSeen, decode: decodeSeen } = codecOf('causal context', SEEN)

const CENSUS = f.struct({
  map: MAP_NAME,
  token: f.count,
  version: f.count,
  ready: f.flag,
  changedAt: f.count,
  extent: f.indexed(EXTENTS),
  floor: f.count,
  seen: SEEN,
  names: WRITERS,
  buckets: CENSUS_BUCKETS
})

export const MAP_FRAMES = {
  'map-changes': f.struct({ map: MAP_NAME, changes: f.convert(f.bytes(), changeLists) }),
  'map-census': f.convert(CENSUS, {
    decode({ names, buckets, ...census }): Omit<MapCensus, 'kind'> {
      return { ...census, buckets: buckets.map(({ bucket, dots }) => ({ bucket, dots: dotsOf(dots, names) })) }
    },
    encode(census) {
      const writers = new Writers()
      const buckets = census.buckets.map(({ bucket, dots }) => ({ bucket, dots: writers.dots(dots) }))
      return { ...census, names: writers.names, buckets }
    }
  })
}

function cellOf(key: string, { place, number, time, value }: f.Infer<typeof CELL>, names: readonly string[]): Cell {
  return { key, writer: writerAt(names, place), number, time, value }
}

function dotsOf(flat: readonly number[], names: readonly string[]): Dot[] {
  const dots: Dot[] = []
  for (let i = 0; i < flat.length; i += 2) {
    const number = flat[i + 1]
    if (!number) throw f.malformed('gossip map frame', 'a sequence number above 0 for each writer')
    dots.push({ writer: writerAt(names, flat[i]!), number })
  }
  return dots
}

function writerAt(names: readonly string[], place: number): string {
  if (place >= names.length) throw f.malformed('gossip map frame', `a writer index below ${names.length}`)
  return names[place]!
}
