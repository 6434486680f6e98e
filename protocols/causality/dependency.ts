/** Encodes and decodes a single causal dependency. */

import { cachedString } from '../envelope/bytes/string-cache.ts'
import { type Cursor, MAX_VARINT, writeText, writeVarint } from '../envelope/bytes/varint.ts'
import { MeshError } from '../errors.ts'
import { DestinationKind, MAX_NAME_BYTES } from './constants.ts'
import type { Dependency, HeardDependency } from './messages.ts'

export class ReceivedDependency implements HeardDependency {
  role = 0
  entry: unknown
  source: unknown
  readonly kind: DestinationKind
  readonly destination: string
  readonly producer: string
  readonly epoch: number
  number: number

  constructor(kind: DestinationKind, destination: string, producer: string, epoch: number, number: number) {
    this.kind = kind
    this.destination = destination
    this.producer = producer
    this.epoch = epoch
    this.number = number
  }
}

/** Upper bound on the size of a change that contains the full dependency. */
export function boundOf({ destination, producer }: Dependency): number {
  return 6 * MAX_VARINT + 3 * (destination.length + producer.length)
}

/** Writes kind, destination, producer, epoch and number. */
export function writeDependency(out: Buffer, start: number, dependency: Dependency): number {
  let at = writeVarint(out, start, dependency.kind)
  at = writeText(out, at, dependency.destination)
  at = writeText(out, at, dependency.producer)
  at = writeVarint(out, at, dependency.epoch)
  return writeVarint(out, at, dependency.number)
}

export function readDependency(cursor: Cursor): ReceivedDependency {
  const kind = cursor.varint()
  if (kind > DestinationKind.reliableRecipients)
    throw new MeshError('ERR_MALFORMED', `unknown destination kind ${kind}`)
  const destination = readName(cursor)
  const producer = readName(cursor)
  return new ReceivedDependency(kind as DestinationKind, destination, producer, cursor.varint(), cursor.varint())
}

export function readName(cursor: Cursor): string {
  const length = cursor.varint()
  if (length === 0 || length > MAX_NAME_BYTES)
    throw new MeshError('ERR_MALFORMED', `dependency name has an invalid length: ${length} bytes`)
  const from = cursor.skip(length)
  const { bytes, position } = cursor
  return cachedString(bytes, from, position) ?? Buffer.from(bytes.subarray(from, position)).toString('utf8')
}
