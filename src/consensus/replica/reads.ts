import type { ReadState } from '../core/raft/reads.ts'

interface ProposalReply extends PromiseWithResolvers<number> {
  readonly context: number
}

/**
 * Batches ReadIndex requests. Reads that arrive during a heartbeat round share the next, so a busy leader sends one
 * round per round trip.
 */
export class ReadRequests {
  #gathering: ProposalReply | undefined
  /** The batch in flight. */
  #asked: ProposalReply | undefined
  #contexts = 0

  /** Returns the next batch's shared promise. The caller must then schedule `ask`. */
  add(): Promise<number> {
    this.#gathering ??= { ...Promise.withResolvers<number>(), context: ++this.#contexts }
    return this.#gathering.promise
  }

  /** Closes the batch and returns its context. Returns undefined if it is empty or another is in flight. */
  ask(): number | undefined {
    if (this.#asked !== undefined) return undefined
    this.#asked = this.#gathering
    this.#gathering = undefined
    return this.#asked?.context
  }

  confirmed({ context, index }: ReadState): void {
    this.#take(context)?.resolve(index)
  }

  refused(context: number, error: Error): void {
    this.#take(context)?.reject(error)
  }

  stop(error: Error): void {
    this.#asked?.reject(error)
    this.#gathering?.reject(error)
    this.#asked = this.#gathering = undefined
  }

  #take(context: number): ProposalReply | undefined {
    const asked = this.#asked
    if (asked?.context !== context) return undefined
    this.#asked = undefined
    return asked
  }
}
