import { ByteReader } from '../envelope/bytes/bytes.ts'
import { MeshError } from '../errors.ts'
import { MAX_NUMBER } from './constants.ts'

export function malformed(expected: string): MeshError {
  return new MeshError('ERR_MALFORMED', `raft: ${expected} expected`)
}

/** A byte reader with Raft's default bounds: numbers that can be added exactly, and non-empty strings. */
export class Reader extends ByteReader {
  override number(max = MAX_NUMBER, min = 0): number {
    return super.number(max, min)
  }

  override text(max: number, min = 1): string {
    return super.text(max, min)
  }
}
