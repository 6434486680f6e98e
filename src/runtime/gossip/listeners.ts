import type { QueueLimits } from '../../core/flow/watermarks.ts'
import { PatternTrie } from '../../core/pubsub/trie.ts'
import type { Heard, ListenerComponents } from './listener.ts'
import { Listener } from './listener.ts'

/** The node's rumour listeners, indexed by topic pattern. */
export class Listeners {
  readonly #components: Omit<ListenerComponents, 'left'>
  readonly #patterns = new PatternTrie<Set<Listener>>()

  constructor(components: Omit<ListenerComponents, 'left'>) {
    this.#components = components
  }

  get size(): number {
    return this.#patterns.size
  }

  add(pattern: string, limits: QueueLimits, before: Iterator<Heard>, signal?: AbortSignal): Listener {
    const listeners = this.#patterns.get(pattern) ?? new Set()
    const abort = (): void => listener.close()
    const left = (listener: Listener): void => {
      signal?.removeEventListener('abort', abort)
      listeners.delete(listener)
      if (listeners.size === 0 && this.#patterns.get(pattern) === listeners) this.#patterns.delete(pattern)
    }
    const listener = new Listener(pattern, limits, before, { ...this.#components, left })
    this.#patterns.set(pattern, listeners.add(listener))
    if (signal?.aborted) listener.close()
    signal?.addEventListener('abort', abort, { once: true })
    return listener
  }

  offer(rumour: Heard): void {
    for (const listeners of this.#patterns.match(rumour.topic, [])) {
      for (const listener of listeners) listener.offer(rumour)
    }
  }

  stop(): void {
    for (const listeners of [...this.#patterns.values()]) for (const listener of [...listeners]) listener.close()
  }
}
