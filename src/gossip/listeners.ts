import { PatternTrie } from '../base/core/pattern-trie.ts'
import type { QueueLimits } from '../base/core/watermarks.ts'
import type { ReceivedRumour, RumourListenerComponents } from './listener.ts'
import { RumourListener } from './listener.ts'

/** The node's rumour listeners, indexed by topic pattern. */
export class Listeners {
  readonly #components: Omit<RumourListenerComponents, 'left'>
  readonly #patterns = new PatternTrie<Set<RumourListener>>()

  constructor(components: Omit<RumourListenerComponents, 'left'>) {
    this.#components = components
  }

  get size(): number {
    return this.#patterns.size
  }

  add(pattern: string, limits: QueueLimits, before: Iterator<ReceivedRumour>, signal?: AbortSignal): RumourListener {
    const listeners = this.#patterns.get(pattern) ?? new Set()
    const abort = (): void => listener.close()
    const left = (listener: RumourListener): void => {
      signal?.removeEventListener('abort', abort)
      listeners.delete(listener)
      if (listeners.size === 0 && this.#patterns.get(pattern) === listeners) this.#patterns.delete(pattern)
    }
    const listener = new RumourListener(pattern, limits, before, { ...this.#components, left })
    this.#patterns.set(pattern, listeners.add(listener))
    if (signal?.aborted) listener.close()
    signal?.addEventListener('abort', abort, { once: true })
    return listener
  }

  offer(rumour: ReceivedRumour): void {
    for (const listeners of this.#patterns.match(rumour.topic, [])) {
      for (const listener of listeners) listener.offer(rumour)
    }
  }

  stop(): void {
    for (const listeners of [...this.#patterns.values()]) for (const listener of [...listeners]) listener.close()
  }
}
