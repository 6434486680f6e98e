/** Reloads stored payloads before their attempts, preserving the send order. */

import type { OutboxStore } from './outbox-store.ts'
import type { TrackedSend } from './tracked-send.ts'

/** An admitted message that is loading, or waiting behind one that is. */
interface Reading {
  readonly trackedSend: TrackedSend
  state: 'reading' | 'ready' | 'failed'
}

/** A message that is already in memory does not overtake one that must be read. */
export class OutboxLoader {
  readonly #outboxStore: OutboxStore
  readonly #go: (trackedSend: TrackedSend) => void
  readonly #failed: (trackedSend: TrackedSend, error: unknown) => void
  readonly #queue: Reading[] = []

  constructor(
    outboxStore: OutboxStore,
    go: (trackedSend: TrackedSend) => void,
    failed: (trackedSend: TrackedSend, error: unknown) => void
  ) {
    this.#outboxStore = outboxStore
    this.#go = go
    this.#failed = failed
  }

  get idle(): boolean {
    return this.#queue.length === 0
  }

  add(trackedSend: TrackedSend): void {
    const reading: Reading = { trackedSend, state: 'ready' }
    this.#queue.push(reading)
    if (trackedSend.draft !== undefined) return
    reading.state = 'reading'
    this.#outboxStore
      .load(trackedSend.record)
      .then(
        (draft) => {
          trackedSend.draft = draft
          reading.state = 'ready'
        },
        (error: unknown) => {
          reading.state = 'failed'
          this.#failed(trackedSend, error)
        }
      )
      .then(() => this.#advance())
  }

  #advance(): void {
    while (this.#queue.length > 0 && this.#queue[0]!.state !== 'reading') {
      const { trackedSend, state } = this.#queue.shift()!
      if (state === 'ready' && trackedSend.state === 'in-flight') this.#go(trackedSend)
    }
  }
}
