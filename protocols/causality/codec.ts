/** Encodes and decodes the control frames of the causality protocol. */

import { Cursor, MAX_VARINT, writeText, writeVarint } from '../envelope/bytes/varint.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { MeshError } from '../errors.ts'
import { DeliveryPath, MAX_CHANGES, MAX_NUMBERS } from './constants.ts'
import { readDependency, readName, writeDependency } from './dependency.ts'
import { CLOCK_ANSWER, CLOCK_QUERY, type Dependency, type Fill, MISSING, PATH, type Statement } from './messages.ts'

export function encodeStatements(statements: readonly Statement[]): Uint8Array {
  const bound = statements.reduce((size, { producer }) => size + 3 * MAX_VARINT + 3 * producer.length, 0)
  const out = Buffer.allocUnsafe(bound)
  let at = 0
  for (const { producer, epoch, number } of statements) {
    at = writeText(out, at, producer)
    at = writeVarint(out, writeVarint(out, at, epoch), number)
  }
  return out.subarray(0, at)
}

export function decodeStatements(body: Uint8Array): Statement[] {
  const cursor = new Cursor().open(body)
  const statements: Statement[] = []
  while (cursor.position < body.length) {
    if (statements.length >= MAX_NUMBERS) throw new MeshError('ERR_MALFORMED', 'too many statements')
    const producer = readName(cursor)
    statements.push({ producer, epoch: cursor.varint(), number: cursor.varint() })
  }
  return statements
}

const coming = b.codecOf(b.struct({ epoch: b.count, way: PATH }), 'ignored')

export const { encode: encodeMissing, decode: decodeMissing } = b.codecOf(MISSING, 'ignored')
export const { encode: encodeClockQuery, decode: decodeClockQuery } = b.codecOf(CLOCK_QUERY, 'ignored')
export const { encode: encodeClockAnswer, decode: decodeClockAnswer } = b.codecOf(CLOCK_ANSWER, 'ignored')
export const decodeComing = coming.decode

export function encodeComing(epoch: number, way: DeliveryPath): Uint8Array {
  return coming.encode({ epoch, way })
}

function readWay(cursor: Cursor): DeliveryPath {
  const way = cursor.varint()
  if (way > DeliveryPath.broadcast) throw new MeshError('ERR_MALFORMED', `unknown delivery path ${way}`)
  return way as DeliveryPath
}

export function encodeFill({ epoch, way, previous, number, dependencies }: Fill): Uint8Array {
  const names = dependencies.reduce(
    (size, { destination, producer }) => size + 5 * MAX_VARINT + 3 * (destination.length + producer.length),
    0
  )
  const out = Buffer.allocUnsafe(4 * MAX_VARINT + names)
  let at = writeVarint(out, writeVarint(out, 0, epoch), way)
  at = writeVarint(out, at, previous)
  at = writeVarint(out, at, number - previous)
  for (const dependency of dependencies) at = writeDependency(out, at, dependency)
  return out.subarray(0, at)
}

export function decodeFill(body: Uint8Array): Fill {
  const cursor = new Cursor().open(body)
  const epoch = cursor.varint()
  const way = readWay(cursor)
  const previous = cursor.varint()
  const number = previous + cursor.varint()
  const dependencies: Dependency[] = []
  while (cursor.position < body.length) {
    if (dependencies.length >= MAX_CHANGES) throw new MeshError('ERR_MALFORMED', 'too many dependencies')
    dependencies.push(readDependency(cursor))
  }
  return { epoch, way, previous, number, dependencies }
}
