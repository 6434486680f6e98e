/** Finds the nested steps that have outlived their outer steps. The crash of a gateway would repeat them. */

import type { Call } from '../../../scripts/simulate/scenarios/interruptions/interpreter.ts'
import { isWithin } from '../../../scripts/simulate/scenarios/interruptions/program.ts'

/** Follows one attempt. */
export class Orphans {
  /** The steps whose callers have no outcome yet. */
  readonly #open = new Set<string>()
  /** The bodies of the outer steps whose functions have ended. */
  readonly #left = new Set<string>()

  get exist(): boolean {
    return this.#open.values().some((path) => this.#left.values().some((body) => isWithin(path, body)))
  }

  /** Takes each event of the attempt, with its first argument. */
  note(method: string, argument: unknown): void {
    if (method === 'interrupted' || (method === 'ended' && argument === 'return')) this.#open.clear()
    if (typeof argument !== 'object') return
    const { kind, path } = argument as Call
    const body = `${path}.body`
    if (method === 'called' && (kind === 'step' || kind === 'outer')) this.#open.add(path)
    else if (method === 'settled' || method === 'rejected') this.#open.delete(path)
    else if (method === 'left') this.#left.add(body)
    else if (method === 'entered') {
      this.#left.delete(body)
      for (const open of this.#open) if (isWithin(open, body)) this.#open.delete(open)
    }
  }
}
