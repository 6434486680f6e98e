/** The replicated state of all pauses. */

import { MAX_PAUSES, PauseResult } from '../../../protocols/replicated-jobs/constants.ts'
import type { Pause, PauseChange } from '../../../protocols/replicated-jobs/messages.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'

/** A pause is independent of the agent's jobs and workers. Its owner pays for it, and has no other right to it. */
export class PauseTable {
  /** By agent and type. */
  readonly #pauses = new Map<string, Map<string, Pause>>()
  readonly #owners = new Shares()

  get size(): number {
    return this.#owners.total
  }

  values(): Pause[] {
    return [...this.#pauses.values()].flatMap((byType) => [...byType.values()])
  }

  covers({ agent, type }: Pick<Pause, 'agent' | 'type'>): boolean {
    const byType = this.#pauses.get(agent)
    return byType !== undefined && (byType.has('') || byType.has(type))
  }

  /** Returns a `PauseResult`. */
  change({ agent, type, owner }: PauseChange, since: number): number {
    const byType = this.#pauses.get(agent) ?? new Map<string, Pause>()
    if (owner !== '') {
      if (byType.has(type)) return PauseResult.unchanged
      if (!this.#owners.fits(MAX_PAUSES, owner)) return PauseResult.full
      this.put({ agent, type, owner, since })
      return PauseResult.changed
    }
    if (type !== '' && byType.has('')) return PauseResult.covered
    const lifted = [...byType.values()].filter((pause) => type === '' || pause.type === type)
    for (const pause of lifted) {
      byType.delete(pause.type)
      this.#owners.add(pause.owner, -1)
    }
    if (byType.size === 0) this.#pauses.delete(agent)
    return lifted.length > 0 ? PauseResult.changed : PauseResult.unchanged
  }

  put(pause: Pause): void {
    this.#pauses.set(pause.agent, (this.#pauses.get(pause.agent) ?? new Map()).set(pause.type, pause))
    this.#owners.add(pause.owner, 1)
  }
}
