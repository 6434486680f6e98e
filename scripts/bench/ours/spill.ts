/** Measures the memory use and read-back of a backlog spilled to disk. */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Message, Node } from '../../../src/index.ts'
import { HEAP_HELD, held, type Memory, Peak } from '../harness/heap.ts'
import type { Tally } from '../harness/tally.ts'
import type { Job, Pattern, Receiver } from '../harness/types.ts'
import { IN_MEMORY, type Withheld, withheld } from './withheld.ts'

/** Payload sequence numbers wrap at this value. */
const SEQUENCES = 2 ** 24
/** Interval for polling file sizes, in ms. */
const INTERVAL = 10

const SPILLS = new Set<Pattern>(['spill', 'spill-topic'])

export function spills({ pattern }: Job): boolean {
  return SPILLS.has(pattern)
}

export async function receiveSpilled(
  node: Node,
  folder: string,
  job: Job,
  tally: Tally
): Promise<Pick<Receiver, 'expect' | 'sent'>> {
  // Measuring the heap blocks the event loop. On a busy machine, the node would then shed the messages that it should spill.
  const { LoadShedder } = await import('../../../src/agent/host/load-shedder.ts')
  LoadShedder.prototype.refuses = () => undefined
  const run = new Spilling(job, tally, folder, await withheld(node, job, (message) => run.read(message)))
  return { expect: (messages) => run.expect(messages), sent: () => run.sent() }
}

class Spilling {
  readonly #job: Job
  readonly #tally: Tally
  readonly #folder: string
  readonly #withheld: Withheld
  #all = Promise.withResolvers<void>()
  #messages = 0
  #left = 0
  #sequence = 0
  #before: Memory = { heap: 0, resident: 0 }
  #bytesBefore = 0
  #from = 0
  #peak: Peak | undefined

  constructor(job: Job, tally: Tally, folder: string, withheld: Withheld) {
    this.#job = job
    this.#tally = tally
    this.#folder = folder
    this.#withheld = withheld
  }

  async expect(messages: number): Promise<void> {
    this.#messages = this.#left = messages
    this.#all = Promise.withResolvers()
    this.#withheld.withhold()
    this.#bytesBefore = bytesIn(this.#folder)
    this.#before = await held()
    this.#peak = new Peak()
    this.#from = performance.now()
  }

  async sent(): Promise<Record<string, number>> {
    await this.#spilled()
    const spilling = this.#seconds()
    const peak = this.#peak!.stop()
    const after = await held()
    this.#from = performance.now()
    this.#withheld.release(this.#messages)
    await this.#all.promise
    return {
      [HEAP_HELD]: megabytes(after.heap - this.#before.heap),
      'peak heap MB': megabytes(peak.heap - this.#before.heap),
      'peak resident MB': megabytes(peak.resident - this.#before.resident),
      'spilled/s': this.#messages / spilling,
      'read/s': this.#messages / this.#seconds()
    }
  }

  /** Resolves when the files are large enough to hold every message that does not fit in memory. */
  async #spilled(): Promise<void> {
    const bytes = this.#bytesBefore + (this.#messages - IN_MEMORY - 1) * this.#job.bytes
    while (bytesIn(this.#folder) < bytes) await delay(INTERVAL)
  }

  read(message: Message): void {
    const data = message.data as Uint8Array
    const sequence = data[0]! | (data[1]! << 8) | (data[2]! << 16)
    if (sequence !== this.#sequence) this.#all.reject(new Error(`received ${sequence}, expected ${this.#sequence}`))
    this.#sequence = (sequence + 1) % SEQUENCES
    this.#tally.read(message, message.trace?.traceparent ?? '', data)
    if (--this.#left === 0) this.#all.resolve()
  }

  #seconds(): number {
    return (performance.now() - this.#from) / 1_000
  }
}

const megabytes = (bytes: number): number => bytes / 1e6

function bytesIn(folder: string): number {
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true })
  return entries.reduce((sum, it) => (it.isFile() ? sum + sizeOf(join(it.parentPath, it.name)) : sum), 0)
}

/** 0 for a file that has been removed or renamed since. */
function sizeOf(file: string): number {
  return statSync(file, { throwIfNoEntry: false })?.size ?? 0
}
