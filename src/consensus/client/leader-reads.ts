/** Serves clients' strong reads on the leader, in batches. */

import { POLL } from '../../../protocols/consensus/constants.ts'
import type { CallBody } from '../../../protocols/consensus/messages.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { Clock } from '../../base/ports.ts'
import type { Replica } from '../replica/replica.ts'
import { tooManyWaiters } from './long-polls.ts'

type Read = Extract<CallBody, { op: 'read' }>

/** Receives a read's outcome once. */
export interface Reader {
  /** Whether the client's response queue is full. */
  readonly full: boolean
  done(index: number, value: Uint8Array): void
  failed(error: unknown): void
}

interface Waiting {
  readonly read: Read
  readonly reader: Reader
  /** The speculative result, computed at index `at`. */
  value: Uint8Array | undefined
  at: number
}

/** Limit on speculative results. The rest are computed after the quorum answers. */
const PREPARED_BYTES = 1_048_576

/**
 * One heartbeat round confirms a whole batch. Results are computed while the round is in flight. A result is valid if
 * it was computed at or after the confirmed index (thesis 6.4), and is otherwise recomputed.
 */
export class LeaderReads {
  readonly #replica: Replica
  readonly #clock: Clock
  /** The read index of the latest batch. */
  #index: Promise<number> | undefined
  #latest: Waiting[] = []

  constructor(replica: Replica, clock: Clock) {
    this.#replica = replica
    this.#clock = clock
  }

  add(read: Read, reader: Reader): void {
    const index = this.#replica.readIndex()
    // A different promise means a different round, and so a new batch.
    if (index !== this.#index) this.#begin(index)
    this.#latest.push({ read, reader, value: undefined, at: 0 })
  }

  #begin(index: Promise<number>): void {
    const together: Waiting[] = []
    this.#index = index
    this.#latest = together
    const over = (): void => {
      if (this.#index === index) this.#index = undefined
    }
    index
      .then((it) => this.#replica.reached(it, { timeout: POLL }).then(() => it))
      .then(
        (it) => {
          over()
          for (const waiting of together) this.#answer(waiting, it)
        },
        (error) => {
          over()
          for (const { reader } of together) reader.failed(error)
        }
      )
    // Runs after the replica's end-of-iteration callback has sent the heartbeats.
    this.#clock.endOfIteration(() => this.#prepare(together))
  }

  #prepare(together: readonly Waiting[]): void {
    let bytes = 0
    for (const waiting of together) {
      if (bytes > PREPARED_BYTES) return
      if (waiting.reader.full) continue
      try {
        waiting.value = encoded(this.#replica, waiting.read)
      } catch {
        // The query is repeated after confirmation, which reports the error.
        continue
      }
      waiting.at = this.#replica.applied
      bytes += waiting.value.length
    }
  }

  #answer({ read, reader, value, at }: Waiting, index: number): void {
    if (value !== undefined && at >= index) reader.done(at, value)
    else respond(this.#replica, read, reader)
  }
}

/** Answers from the current state, or fails with `ERR_QUEUE_FULL` if the client is not reading its responses. */
export function respond(replica: Replica, read: Read, reader: Reader): void {
  if (reader.full) {
    reader.failed(tooManyWaiters())
    return
  }
  let value: Uint8Array
  try {
    value = encoded(replica, read)
  } catch (error) {
    reader.failed(error)
    return
  }
  reader.done(replica.applied, value)
}

function encoded(replica: Replica, { part, question }: Read): Uint8Array {
  return pack(replica.query(part, unpack(question)))
}
