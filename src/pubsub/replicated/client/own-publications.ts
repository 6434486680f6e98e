/** Notes the first replicated publication of this node while a subscription does not know its start yet. */

import type { TopicSubmitter } from './submitter.ts'

/** With it, an application that does not await `ready` still gets what its own node publishes. */
export class OwnPublications {
  /** The sequence number before the first publication, or Infinity if there was none. */
  after = Number.POSITIVE_INFINITY
  readonly #listeners: TopicSubmitter['listeners']
  readonly #note = (first: number): void => {
    this.after = Math.min(this.after, first - 1)
  }

  constructor({ listeners }: Pick<TopicSubmitter, 'listeners'>, signal: AbortSignal) {
    this.#listeners = listeners
    listeners.add(this.#note)
    signal.addEventListener('abort', () => this.stop(), { once: true })
  }

  stop(): void {
    this.#listeners.delete(this.#note)
  }
}
