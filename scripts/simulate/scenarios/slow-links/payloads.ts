import { createCipheriv } from 'node:crypto'
import type { SimulationRun } from '../../simulation-run.ts'

/** Makes numbered, incompressible payloads, and counts their arrivals. */
export class Payloads {
  readonly #sim: SimulationRun
  readonly #noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16))
  readonly #made: { readonly bytes: Buffer; arrivals: number }[] = []

  constructor(sim: SimulationRun) {
    this.#sim = sim
  }

  /** Returns the number of a new payload. */
  create(size: number): number {
    const bytes = this.#noise.update(Buffer.alloc(size))
    bytes.writeUInt32BE(this.#made.length)
    return this.#made.push({ bytes, arrivals: 0 }) - 1
  }

  bytes(id: number): Uint8Array {
    return this.#made[id]!.bytes
  }

  arrivals(id: number): number {
    return this.#made[id]!.arrivals
  }

  /** A handler for messages whose data is a payload. */
  readonly receive = ({ data }: { data: Uint8Array }): void => {
    this.#made[this.verify(data)]!.arrivals++
  }

  /** A handler that answers a number with its payload. Its run counts as the arrival. */
  readonly serve = ({ data }: { data: number }): Uint8Array => {
    this.#made[data]!.arrivals++
    return this.bytes(data)
  }

  /** Checks a payload's content, and returns its number. */
  verify(data: Uint8Array): number {
    const id = new DataView(data.buffer, data.byteOffset).getUint32(0)
    this.#sim.must(this.#made[id]?.bytes.equals(data) === true, 'a payload arrives whole', { id, size: data.length })
    return id
  }
}
