import { createCipheriv } from 'node:crypto'
import { crc32 } from 'node:zlib'
import type { TrackedPromise } from '../../tracked-promise.ts'
import type { CallPlan } from './plan.ts'
import type { Process } from './process.ts'

/** Incompressible bytes, of which each part is a different slice. */
let noise: Buffer | undefined

export interface Part {
  readonly id: number
  readonly index: number
  readonly bytes: Uint8Array
}

/** One execution of a planned call, with everything that its two ends have observed. */
export class Call {
  readonly plan: CallPlan
  /** The runs of its handler, and the parts that they read. */
  readonly handled: string[] = []
  /** The caller's replies, parts and receipts. */
  readonly received: string[] = []
  /** Resolves when a handler starts. */
  readonly started = Promise.withResolvers<void>()
  outcome: TrackedPromise<void> | undefined
  /** The processes at its ends when its episode began. */
  ends: readonly Process[] = []
  caller: Process | undefined

  constructor(plan: CallPlan) {
    this.plan = plan
  }

  part(index: number): Part {
    const { id, sizes } = this.plan
    noise ??= createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16)).update(Buffer.alloc(2 ** 21))
    const offset = 1_000 * id + index
    return { id, index, bytes: noise.subarray(offset, offset + sizes[index]!) }
  }

  async *produce(process: Process): AsyncGenerator<Part> {
    const { sizes, produceMs } = this.plan
    for (const index of sizes.keys()) {
      yield this.part(index)
      await process.sleep(produceMs / sizes.length)
    }
  }

  /** Records a part at the handler, and takes the consumer's time. */
  handle(process: Process, part: Part): Promise<void> {
    return this.#consume(process, part, this.handled)
  }

  /** The same at the caller. */
  receive(process: Process, part: Part): Promise<void> {
    return this.#consume(process, part, this.received)
  }

  #consume(process: Process, { id, index, bytes }: Part, log: string[]): Promise<void> {
    if (process.isAlive) log.push(`${id}.${index} ${crc32(bytes).toString(16)}`)
    return process.sleep(this.plan.consumeMs / this.plan.sizes.length)
  }
}
