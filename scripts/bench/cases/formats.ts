import type { Measurement } from '../harness/types.ts'
import { reading, writing } from '../ours/formats.ts'
import { type Case, type ComparedWith, job, rate } from './types.ts'

const SIZES = [
  { name: 'small', messages: 100_000 },
  { name: 'medium', messages: 2_000 },
  { name: 'large', messages: 60 }
]
const OTHERS = ['json', 'erlang-term']
const COMPRESSED = ['messagepack+zstd', 'messagepack+brotli', 'messagepack+gzip', 'protobuf+zstd', 'json+zstd']

const time = (measurement: Measurement) => 1e6 / rate(measurement)
const bytes = ({ extra }: Measurement) => extra!['bytes']!

/** Compares Protobuf's speed and size with the other formats. */
function formats(
  size: number,
  what: string,
  unit: string,
  measure: Case['measure'],
  value: Case['value'],
  most?: number
): Case {
  const { name, messages } = SIZES[size]!
  const hand = (contender: string) =>
    job({ contender, pattern: measure === reading ? 'read' : 'write', messages, size })
  const first: ComparedWith = { job: hand('messagepack'), ...(most === undefined ? {} : { atMost: most }) }
  const others = [...OTHERS, ...(size === 0 ? [] : COMPRESSED)].map((contender) => ({ job: hand(contender) }))
  return { name: `formats-${name}-${what}`, unit, measure, value, ours: hand('protobuf'), against: [first, ...others] }
}

/** Compares the mesh's MessagePack, which validates its input, with a library that does not. */
function library(size: number, pattern: 'write' | 'read', measure: Case['measure']): Case {
  const { name, messages } = SIZES[size]!
  const hand = (contender: string) => job({ contender, pattern, messages, size })
  const against = [{ job: hand('msgpackr'), atMost: 1.5 }]
  return {
    name: `messagepack-${name}-${pattern}`,
    unit: 'µs',
    measure,
    value: time,
    ours: hand('messagepack'),
    against
  }
}

export const formatCases = SIZES.flatMap((_, size) => [
  formats(size, 'write', 'µs', writing, time, 1.5),
  formats(size, 'read', 'µs', reading, time, 1.5),
  formats(size, 'bytes', 'bytes', writing, bytes),
  library(size, 'write', writing),
  library(size, 'read', reading)
])
