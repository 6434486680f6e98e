/** Detects the case under "Names" in docs/job-reference.md: a retry has renumbered calls that share a name. */

import type { Call } from './interpreter.ts'
import { isWithin } from './program.ts'

/** A call, and what its caller had seen when it began. */
export interface NumberedCall {
  readonly path: string
  /** The outer step, the name and the number. */
  readonly slot: string
  /** How often the handler had asked for a retry. */
  readonly asks: number
  /** The paths of the calls that had failed, and of those among them with its name. */
  readonly errors: string
  readonly ownErrors: string
  /** Calls with its name have been open at the same time. */
  readonly hasOverlap: boolean
}

interface Entry extends Call {
  readonly outer: string | undefined
  readonly hasOverlap: boolean
  state: 'open' | 'fulfilled' | 'rejected'
}

/** Numbers the calls of one attempt. */
export class Numbering {
  #entries: Entry[] = []

  called(call: Call, asks: number): NumberedCall {
    const outer = this.#entries.findLast(({ path }) => isWithin(call.path, path))?.path
    const siblings = this.#entries.filter((entry) => entry.outer === outer)
    const series = siblings.filter(({ name }) => name === call.name)
    const hasOverlap = series.some((entry) => entry.hasOverlap || entry.state === 'open')
    this.#entries.push({ ...call, outer, hasOverlap, state: 'open' })
    const slot = `${outer}/${call.name}#${series.length}`
    return { path: call.path, slot, asks, errors: errorsOf(siblings), ownErrors: errorsOf(series), hasOverlap }
  }

  /** The call may belong to an earlier call of its outer step's function. */
  settled({ path }: Call, state: Entry['state']): void {
    const entry = this.#entries.findLast((entry) => entry.path === path)
    if (entry !== undefined) entry.state = state
  }

  /** Each call of an outer step's function numbers its nested calls from the start. */
  entered({ path }: Call): void {
    this.#entries = this.#entries.filter((entry) => !isWithin(entry.path, `${path}.body`))
  }
}

/** Never true across a mere interruption, or if no error came before the earlier call. */
export function isRenumbered(earlier: NumberedCall, call: NumberedCall): boolean {
  if (earlier.asks === call.asks || earlier.errors === '') return false
  const hasOtherErrors = earlier.ownErrors !== call.ownErrors
  const hasOverlap = earlier.hasOverlap || call.hasOverlap
  if (earlier.path === call.path)
    return earlier.slot !== call.slot || hasOtherErrors || (hasOverlap && earlier.ownErrors !== '')
  // The key of a sequential call includes the errors of its name, which keeps two such calls apart.
  return earlier.slot === call.slot && (hasOverlap || !hasOtherErrors)
}

function errorsOf(entries: readonly Entry[]): string {
  return entries.flatMap(({ state, path }) => (state === 'rejected' ? path : [])).join()
}
