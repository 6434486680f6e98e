import { MeshError } from '../../../../protocols/errors.ts'
import { join } from '../../core/state/snapshot.ts'
import type { Committed, Outcome } from '../types.ts'

interface Proposal extends PromiseWithResolvers<Committed> {
  readonly data: Uint8Array
}

/**
 * Tracks the leader's proposals until they are applied. It also bounds the uncommitted log, which Raft itself does not.
 */
export class LeaderProposals {
  readonly #maxCount: number
  readonly #maxBytes: number
  /** The proposals of the current event loop iteration. */
  #gathered: Proposal[] = []
  /** Proposals in the log, oldest first and all from one term. Those before `#head` are settled. */
  #logged: { readonly index: number; readonly proposal: Proposal }[] = []
  #head = 0
  #term = 0
  #bytes = 0

  constructor(maxCount: number, maxBytes: number) {
    this.#maxCount = maxCount
    this.#maxBytes = maxBytes
  }

  get size(): number {
    return this.#gathered.length + this.#logged.length - this.#head
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Rejects with `ERR_QUEUE_FULL`. */
  add(data: Uint8Array): Promise<Committed> {
    if (this.size >= this.#maxCount || this.#bytes + data.byteLength > this.#maxBytes) {
      const text = `The leader already has ${this.size} uncommitted proposals (${this.#bytes} bytes).`
      return Promise.reject(new MeshError('ERR_QUEUE_FULL', text))
    }
    const { promise, resolve, reject } = Promise.withResolvers<Committed>()
    const proposal = { promise, resolve, reject, data }
    this.#gathered.push(proposal)
    this.#bytes += data.byteLength
    return proposal.promise
  }

  /**
   * The commands of this iteration, to be `accepted` or `refused` next. They are copied into one exact buffer, because the
   * log keeps them and the originals are views of frames or encoder buffers.
   */
  get gathered(): Uint8Array[] {
    if (this.#gathered.length === 0) return []
    const commands = this.#gathered.map(({ data }) => data)
    const batch = join(commands)
    if (commands.length === 1) return [batch]
    let end = 0
    return commands.map(({ length }) => batch.subarray(end, (end += length)))
  }

  /** Records that the gathered proposals start at `index`. */
  accepted(index: number, term: number): void {
    // Another leader may have replaced entries between the two terms.
    if (term !== this.#term) this.lost(lostError())
    this.#term = term
    for (const [i, proposal] of this.#gathered.entries()) this.#logged.push({ index: index + i, proposal })
    this.#gathered = []
  }

  refused(error: MeshError): void {
    for (const proposal of this.#gathered.splice(0)) this.#end(proposal).reject(error)
  }

  /** Called for each applied command, in order. */
  applied(index: number, term: number, outcome: Outcome): void {
    const first = this.#logged[this.#head]
    if (first === undefined || first.index > index) return
    this.#head++
    const { resolve, reject } = this.#end(first.proposal)
    if (term === this.#term && first.index === index) resolve({ index, term, outcome })
    else reject(lostError())
  }

  /** Compacts the queue after a batch. */
  settle(): void {
    this.#logged.splice(0, this.#head)
    this.#head = 0
  }

  /** Fails the logged proposals after leadership is lost. They may still commit. */
  lost(error: MeshError): void {
    this.settle()
    for (const { proposal } of this.#logged.splice(0)) this.#end(proposal).reject(error)
  }

  #end(proposal: Proposal): Proposal {
    this.#bytes -= proposal.data.byteLength
    return proposal
  }
}

export function lostError(): MeshError {
  return new MeshError('ERR_PROPOSAL_LOST', 'Leadership changed, so the proposal may or may not be committed.')
}
