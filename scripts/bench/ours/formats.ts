/** Measures encoding and decoding of sample data sets in each format. */

import { readFileSync } from 'node:fs'
import { Packr } from 'msgpackr'
import { encodeData } from '../../../protocols/envelope/data.ts'
import { compress } from '../../../protocols/envelope/header/compression.ts'
import { CompressionCode, DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { readData } from '../../../protocols/envelope/header/read-data.ts'
import type { Compression } from '../../../protocols/envelope/message/message.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Job, Measurement } from '../harness/types.ts'

const read = (name: string) =>
  JSON.parse(readFileSync(new URL(`../data/${name}`, import.meta.resolve('vega-datasets')), 'utf8'))

/** Realistic payloads, indexed by job size: one flight, ten GeoJSON earthquakes and a thousand films. */
const DATA: readonly (() => unknown)[] = [
  () => read('flights-2k.json')[0],
  () => read('earthquakes.json').features.slice(0, 10),
  () => read('movies.json').slice(0, 1_000)
]

/** Batches per run. Only the fastest counts, to exclude interference from other processes. */
const BATCHES = 20

/** `messagepack`, `messagepack+zstd`, or the library `msgpackr`, which validates nothing. */
function codecOf(contender: string): { write: (value: unknown) => Uint8Array; read: (bytes: Uint8Array) => unknown } {
  if (contender === 'msgpackr') {
    const packr = new Packr({ useRecords: false, variableMapSize: true })
    // The library caches a view on its input, which a real message would not have yet.
    return { write: (value) => packr.pack(value), read: (bytes) => packr.unpack(bytes.subarray()) }
  }
  const [format, how] = contender.split('+') as ['messagepack', Compression | undefined]
  const code = DataCode[format] | (how === undefined ? 0 : CompressionCode[how])
  const plain = (value: unknown) => encodeData(value, format)
  return {
    write: how === undefined ? plain : (value) => compress(plain(value), how)!,
    read: (bytes) => readData(bytes, code)
  }
}

function timed(job: Job, act: () => unknown): Measurement {
  const each = Math.max(1, Math.ceil(job.messages / BATCHES))
  for (let i = 0; i < job.warmUp; i++) act()
  const watch = new Stopwatch()
  let least = Number.POSITIVE_INFINITY
  for (let batch = 0; batch < BATCHES; batch++) {
    const from = watch.seconds
    for (let i = 0; i < each; i++) act()
    least = Math.min(least, watch.seconds - from)
  }
  return { messages: BATCHES * each, seconds: BATCHES * least, cpuSeconds: watch.cpuSeconds, peakMiB: 0 }
}

/** Encodes the same data repeatedly and reports its encoded size. */
export const writing = async (job: Job): Promise<Measurement> => {
  const value = DATA[job.size]!()
  const { write } = codecOf(job.contender)
  return { ...timed(job, () => write(value)), extra: { bytes: write(value).length } }
}

export const reading = async (job: Job): Promise<Measurement> => {
  const { write, read } = codecOf(job.contender)
  const bytes = write(DATA[job.size]!())
  return timed(job, () => read(bytes))
}
