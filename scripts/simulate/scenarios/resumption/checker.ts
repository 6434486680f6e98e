import { isDeepStrictEqual } from 'node:util'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Call } from './call.ts'
import { KINDS } from './kinds.ts'
import type { Episode } from './plan.ts'

/** The errors of a call whose peer has exited. */
const LOST_PEER = ['ERR_LINK_CLOSED', 'ERR_NO_RESPONDERS', 'ERR_PEER_UNREACHABLE', 'ERR_PIPELINE']
/** The time in which a restart is noticed once the network works: one `failureTimeout`, and a dial. */
const NOTICE_MS = 7_000

const touchesRestart = ({ ends }: Call): boolean => ends.some(({ isAlive }) => !isAlive)

/** Compares the calls of one episode with the same calls left alone. */
export class Checker {
  readonly #sim: SimulationRun
  readonly #reference: readonly Call[]
  readonly #episode: Episode

  constructor(sim: SimulationRun, reference: readonly Call[], episode: Episode) {
    this.#sim = sim
    this.#reference = reference
    this.#episode = episode
  }

  /** Whether nothing more is expected of the call. */
  isOver(call: Call): boolean {
    if (call.caller?.isAlive === false) return true
    if (call.outcome?.ended === undefined) return false
    if (!call.outcome.resolved || touchesRestart(call) || KINDS[call.plan.kind]!.isLossy) return true
    return call.handled.length >= this.#reference[call.plan.id]!.handled.length
  }

  /** `repairedAt` is the end of the episode's last fault. */
  check(call: Call, repairedAt: number): void {
    this.#must(call, call.caller?.isAlive === false || call.outcome?.ended !== undefined, 'every call settles')
    if (touchesRestart(call)) this.#checkInterrupted(call, repairedAt)
    else this.#checkUnchanged(call)
  }

  #checkUnchanged(call: Call): void {
    const { isPooled, isRepeatable, isLossy } = KINDS[call.plan.kind]!
    const alone = this.#reference[call.plan.id]!
    this.#must(call, call.outcome!.resolved, 'a call between live processes succeeds')
    this.#checkResults(call)
    const handled = isPooled && isRepeatable ? [...new Set(call.handled)] : call.handled
    const expected = isLossy ? alone.handled.filter((entry) => handled.includes(entry)) : alone.handled
    this.#must(call, isSame(call, handled, expected), 'each handler runs once, and gets each part once and in order')
  }

  #checkResults(call: Call): void {
    const { received } = this.#reference[call.plan.id]!
    this.#must(call, isSame(call, call.received, received), 'a call has the results that it has when left alone')
  }

  #checkInterrupted(call: Call, repairedAt: number): void {
    const { plan, handled, outcome } = call
    const { isRepeatable } = KINDS[plan.kind]!
    const alone = this.#reference[plan.id]!
    this.#must(call, new Set(handled).isSubsetOf(new Set(alone.handled)), 'a part arrives whole')
    this.#must(call, isRepeatable || new Set(handled).size === handled.length, 'nothing unrepeatable runs twice')
    if (!call.caller!.isAlive) return
    const { error, began, ended } = outcome!
    if (error === undefined) {
      this.#checkResults(call)
      return
    }
    this.#must(call, LOST_PEER.includes(error.code!), 'a call to a restarted process fails as one to a lost peer')
    const deadline = Math.max(repairedAt, began) + NOTICE_MS + plan.produceMs + plan.consumeMs
    this.#must(call, ended! <= deadline, 'a call to a restarted process fails promptly')
  }

  #must({ plan, outcome, handled, received }: Call, holds: boolean, invariant: string): void {
    if (holds) return
    const { what, began, ended, error } = outcome ?? {}
    this.#sim.must(false, invariant, {
      what,
      error: error && `${error.code}: ${error.message}`,
      faults: this.#episode.faults.map(({ kind, node, ms }) => `${kind} of ${node} for ${Math.round(ms)} ms`),
      at: plan.at,
      began,
      ended,
      parts: plan.sizes.length,
      protection: plan.protection,
      handled,
      received
    })
  }
}

function isSame({ plan }: Call, actual: readonly string[], expected: readonly string[]): boolean {
  if (KINDS[plan.kind]!.isUnordered) return isDeepStrictEqual(actual.toSorted(), expected.toSorted())
  return isDeepStrictEqual(actual, expected)
}
