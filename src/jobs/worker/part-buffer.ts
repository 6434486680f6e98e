/** Gathers the progress of a running step for its outcome, in its stored form. */

import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import type { Value } from '../../../protocols/replicated-jobs/messages.ts'
import { EncodedParts, writePart } from '../../../protocols/replicated-jobs/step-parts.ts'
import type { KeptParts } from '../core/run/ports.ts'

export class PartBuffer implements KeptParts {
  readonly #out = new ByteWriter()
  readonly #serials: number[] = []

  add(serial: number, step: string, value: Value): void {
    writePart(this.#out, step, value)
    this.#serials.push(serial)
  }

  get parts(): EncodedParts {
    return new EncodedParts(this.#serials.length, this.#out.view())
  }

  without(other: PartBuffer): PartBuffer {
    const [discarded, rest] = [new Set(other.#serials), new PartBuffer()]
    for (const [i, { step, value }] of [...this.parts].entries())
      if (!discarded.has(this.#serials[i]!)) rest.add(this.#serials[i]!, step, value)
    return rest
  }
}
