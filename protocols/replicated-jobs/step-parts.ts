/** The progress that a step stores with its outcome. */

import { ByteReader, type ByteWriter } from '../envelope/bytes/bytes.ts'
import type { BinaryField } from '../envelope/control/binary-fields.ts'
import { DataCode } from '../envelope/header/outgoing.ts'
import { Repeating, readCode, readText, readValue, type Value, writeValue } from './fields.ts'

export interface StepPart {
  readonly step: string
  readonly value: Value
}

export interface StepParts extends Iterable<StepPart> {
  readonly length: number
}

/** A step may have a part for each token, and only a replay reads them. So they stay encoded, and cost no objects. */
export class EncodedParts implements StepParts {
  readonly length: number
  readonly bytes: Uint8Array

  constructor(length: number, bytes: Uint8Array) {
    this.length = length
    this.bytes = bytes
  }

  *[Symbol.iterator](): Generator<StepPart> {
    for (const input = new ByteReader(this.bytes); !input.done; )
      yield { step: readText(input), value: readValue(input) }
  }
}

export function writePart(out: ByteWriter, step: string, value: Value): void {
  writeValue(out.text(step), value)
}

/** A count, and then the parts. */
export const STEP_PARTS: BinaryField<StepParts> = {
  read(input) {
    const length = input.number()
    if (length === 0) return []
    const [from, steps] = [input.position, new Repeating(readText)]
    for (let i = 0; i < length; i++) {
      steps.read(input)
      if (readCode(input) !== DataCode.none) input.skip(input.number(input.left))
    }
    return new EncodedParts(length, input.since(from))
  },
  write(out, parts) {
    out.number(parts.length)
    if (parts instanceof EncodedParts) out.raw(parts.bytes)
    else for (const { step, value } of parts) writePart(out, step, value)
  }
}
