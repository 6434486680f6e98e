import { matches } from '../../base/core/topic-pattern.ts'

/** Tracks the topic patterns that each local agent subscribes to. */
export class TopicReaders {
  readonly #patterns = new Map<string, string[]>()
  /** Called when one of an agent's subscriptions is removed. */
  onRemoved: (agent: string) => void = () => {}

  reads(agent: string, topic: string): boolean {
    return this.#patterns.get(agent)?.some((pattern) => matches(pattern, topic)) === true
  }

  add(agent: string, pattern: string): void {
    const patterns = this.#patterns.get(agent)
    if (patterns === undefined) this.#patterns.set(agent, [pattern])
    else patterns.push(pattern)
  }

  remove(agent: string, pattern: string): void {
    const patterns = this.#patterns.get(agent)!
    patterns.splice(patterns.indexOf(pattern), 1)
    if (patterns.length === 0) this.#patterns.delete(agent)
    this.onRemoved(agent)
  }
}
