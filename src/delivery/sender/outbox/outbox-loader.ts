/** Reloads stored payloads before their attempts, preserving the send order. */

import type { TrackedSend } from '../sends/tracked-send.ts'
import type { OutboxStore } from './outbox-store.ts'

/** An admitted message that is loading, or waiting behind one that is. */
interface Reading {
  readonly send: TrackedSend
  state: 'reading' | 'ready' | 'failed'
}

/** A message that is already in memory does not overtake one that must be read. */
export class OutboxLoader {
  readonly #store: OutboxStore
  readonly #start: (send: TrackedSend) => void
  readonly #failed: (send: TrackedSend, error: unknown) => void
  readonly #queue: Reading[] = []

  constructor(
    store: OutboxStore,
    start: (send: TrackedSend) => void,
    failed: (send: TrackedSend, error: unknown) => void
  ) {
    this.#store = store
    this.#start = start
    this.#failed = failed
  }

  get idle(): boolean {
    return this.#queue.length === 0
  }

  add(send: TrackedSend): void {
    const reading: Reading = { send, state: 'ready' }
    this.#queue.push(reading)
    if (send.draft !== undefined) return
    reading.state = 'reading'
    void this.#store
      .load(send.copy.key)
      .then(
        (draft) => {
          send.draft = draft
          reading.state = 'ready'
        },
        (error: unknown) => {
          reading.state = 'failed'
          this.#failed(send, error)
        }
      )
      .then(() => this.#advance())
  }

  #advance(): void {
    while (this.#queue.length > 0 && this.#queue[0]!.state !== 'reading') {
      const { send, state } = this.#queue.shift()!
      if (state === 'ready' && send.state === 'in-flight') this.#start(send)
    }
  }
}
