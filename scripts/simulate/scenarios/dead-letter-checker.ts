/** Checks that dead letters are kept until they are replayed, and are handled after a replay. */

import type { Node } from '../../../src/node/node.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { DurableWorkload, Note, SentMessage } from './durable-workload.ts'

/** Error codes that turn a durable message into a dead letter. */
const GIVEN_UP = new Set(['ERR_MAX_RETRIES', 'ERR_TTL', 'ERR_TERMINATED'])
/** Virtual time limit in ms, well above every timeout. */
const SETTLE_LIMIT_MS = 300_000
/** Probability of replaying a dead letter at each opportunity during faults. */
const EARLY_REPLAY = 0.3

/** Sometimes replays one of a node's dead letters, ignoring the outcome. */
export async function replayAny({ chance }: SimulationRun, node: Node): Promise<void> {
  if (!chance.happens(EARLY_REPLAY)) return
  const ids: string[] = []
  for await (const { id } of node.deadLetters.list()) ids.push(id)
  if (ids.length === 0) return
  const receipt = await node.deadLetters.replay(chance.pick(ids))
  await receipt?.settled
}

/** Tracks a workload's dead letters by message number. */
export class DeadLetterChecker {
  readonly #sim: SimulationRun
  readonly #exchange: DurableWorkload
  #known = new Map<number, { id: string; from: number }>()

  constructor(sim: SimulationRun, exchange: DurableWorkload) {
    this.#sim = sim
    this.#exchange = exchange
  }

  has(number: number): boolean {
    return this.#known.has(number)
  }

  get numbers(): ReadonlySet<number> {
    return new Set(this.#known.keys())
  }

  /**
   * Advances time until the condition holds. The condition may use dead letters; `look` is awaited before each check.
   */
  async until(
    invariant: string,
    holds: () => boolean,
    details: () => Record<string, unknown>,
    look: () => Promise<void> = async () => {}
  ): Promise<void> {
    const { mesh } = this.#exchange
    const end = mesh.now + SETTLE_LIMIT_MS
    for (;;) {
      await this.#read()
      await look()
      if (holds()) return
      this.#sim.must(mesh.now < end, invariant, { waited: SETTLE_LIMIT_MS, ...details() })
      await mesh.advance(1_000)
    }
  }

  /** Checks that every reported dead letter is listed, unless a replay has delivered it. */
  async checkInvariants(handled: (number: number) => boolean): Promise<void> {
    const wasReported = (sentMessage: SentMessage): boolean => {
      const { sent, settled, options } = sentMessage
      const code = settled?.error?.code ?? sent.error?.code ?? ''
      return options.durable === true && GIVEN_UP.has(code)
    }
    const told = this.#exchange.sentMessages.filter(wasReported)
    const missing = (): SentMessage[] => told.filter(({ note }) => !this.has(note.number) && !handled(note.number))
    await this.until(
      'a dead letter is never lost',
      () => missing().length === 0,
      () => ({
        missing: missing().map(({ note, settled, sent }) => ({ ...note, code: (settled ?? sent).error?.code }))
      })
    )
  }

  /** Replays all dead letters and checks that each is handled. */
  async replay(handled: (number: number) => boolean, look?: () => Promise<void>): Promise<void> {
    const { mesh } = this.#exchange
    const replayed = [...this.#known]
    for (const [, { id, from }] of replayed) await mesh.run(mesh.nodes[from]!.deadLetters.replay(id))
    const left = (): number[] => replayed.map(([number]) => number).filter((number) => !handled(number))
    await this.until(
      'a dead letter that is replayed is handled',
      () => left().length === 0,
      () => ({ left: left() }),
      look
    )
  }

  async #read(): Promise<void> {
    const { mesh, senders } = this.#exchange
    const known = new Map<number, { id: string; from: number }>()
    const read = async (from: number): Promise<void> => {
      for await (const letter of mesh.nodes[from]!.deadLetters.list()) {
        known.set((letter.data as Note).number, { id: letter.id, from })
      }
    }
    await mesh.run(Promise.all(senders.map(read)))
    this.#known = known
  }
}
