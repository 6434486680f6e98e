import { isMember, isVoter } from './configuration.ts'
import type { Configuration, Entry } from './types.ts'

interface IndexedConfiguration {
  readonly index: number
  readonly configuration: Configuration
}

/**
 * The configurations in a Raft log, by index. The latest applies even if uncommitted (thesis 4.1), so truncating the
 * log can restore an earlier one.
 */
export class ConfigurationHistory {
  /** Never empty. The first may precede the log. */
  #entries: IndexedConfiguration[]

  constructor(index: number, configuration: Configuration) {
    this.#entries = [{ index, configuration }]
  }

  get current(): Configuration {
    return this.#entries.at(-1)!.configuration
  }

  /** The log index of the current configuration. */
  get index(): number {
    return this.#entries.at(-1)!.index
  }

  add(entry: Entry): void {
    if (entry.kind === 'configuration') this.#entries.push({ index: entry.index, configuration: entry.configuration })
  }

  truncateFrom(index: number): void {
    while (this.#entries.length > 1 && this.index >= index) this.#entries.pop()
  }

  /** The configuration in effect at `index`. */
  at(index: number): Configuration {
    return this.#entries.findLast((indexed) => indexed.index <= index)?.configuration ?? this.#entries[0]!.configuration
  }

  compact(index: number): void {
    while (this.#entries.length > 1 && this.#entries[1]!.index <= index) this.#entries.shift()
  }

  /**
   * Whether `id` is a voter in the last committed configuration or a later one. A removed voter may have to lead until
   * its removal commits, because it may be the only one with that entry (thesis 4.2.2).
   */
  mayVote(id: string, commit: number): boolean {
    return this.#any(commit, (configuration) => isVoter(configuration, id))
  }

  /** Like `mayVote`, but includes learners. Any uncommitted configuration may still be truncated. */
  knows(id: string, commit: number): boolean {
    return this.#any(commit, (configuration) => isMember(configuration, id))
  }

  /** Tests the last committed configuration and all later ones. */
  #any(commit: number, is: (configuration: Configuration) => boolean): boolean {
    return this.#entries.some(
      ({ configuration }, i) => (this.#entries[i + 1]?.index ?? Infinity) > commit && is(configuration)
    )
  }
}
