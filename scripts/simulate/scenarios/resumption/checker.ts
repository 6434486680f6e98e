import { isDeepStrictEqual } from 'node:util'
import type { MeshError } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Call } from './call.ts'
import { KINDS } from './kinds.ts'
import type { Episode, Plan } from './plan.ts'

/** The errors of a call whose peer has exited. */
const LOST_PEER = ['ERR_LINK_CLOSED', 'ERR_NO_RESPONDERS', 'ERR_NOT_JOINED', 'ERR_PEER_UNREACHABLE', 'ERR_PIPELINE']
/** The errors of an accepted message whose worker has stayed down for this long. */
const NO_WORKER = { codes: ['ERR_MAX_RETRIES', 'ERR_WORKER_LOST'], ms: 60_000 }
/** The time in which a call continues or fails once the network works, and the one-way delays of its handshakes. */
const PROMPT = { ms: 2_000, delays: 20 }
/** A further fault can leave a new connection half-open, which takes a series of probes to find. */
const HALF_OPEN = { ms: 2_000, delays: 16 }
/** The default of `limits.requestTimeout`. */
const REQUEST_TIMEOUT_MS = 5_000

/** When an episode's first fault began, and when the last was repaired and each new process had joined. */
export interface Trouble {
  readonly from: number
  readonly until: number
}

const touchesRestart = ({ ends }: Call): boolean => ends.some(({ isAlive }) => !isAlive)

/** Compares the calls of one episode with the same calls left alone. */
export class Checker {
  readonly #sim: SimulationRun
  readonly #reference: readonly Call[]
  readonly #episode: Episode
  readonly #promptMs: number

  constructor(sim: SimulationRun, reference: readonly Call[], episode: Episode, { network }: Plan) {
    this.#sim = sim
    this.#reference = reference
    this.#episode = episode
    const waits = episode.faults.length > 1 ? [PROMPT, HALF_OPEN] : [PROMPT]
    this.#promptMs = waits.reduce((sum, { ms, delays }) => sum + ms + delays * network.latency[1], 0)
  }

  /** Whether nothing more is expected of the call. */
  isOver(call: Call): boolean {
    if (call.caller?.isAlive === false) return true
    if (call.outcome?.ended === undefined) return false
    if (!call.outcome.resolved || touchesRestart(call)) return true
    return call.handled.length >= this.#reference[call.plan.id]!.handled.length
  }

  check(call: Call, trouble: Trouble): void {
    this.#must(call, call.caller?.isAlive === false || call.outcome?.ended !== undefined, 'every call settles')
    if (expiredUnsent(call)) return
    if (touchesRestart(call)) this.#checkInterrupted(call, trouble)
    else this.#checkUnchanged(call)
    if (call.caller!.isAlive) this.#checkDuration(call, trouble)
  }

  #checkDuration(call: Call, { from, until }: Trouble): void {
    const { isRequest, isRepeatable, isPooled } = KINDS[call.plan.kind]!
    const { began, ended, resolved } = call.outcome!
    if (resolved && !isRequest) return
    const allowed = this.#promptMs + this.#reference[call.plan.id]!.outcome!.took
    const invariant = resolved
      ? 'a call continues soon after an outage'
      : 'a call to a restarted process fails promptly'
    this.#must(call, ended! <= Math.max(until, began) + allowed, invariant, { until, allowed })
    const { kind, node, ms } = this.#episode.faults[0]!
    if (kind !== 'kill' || node !== call.plan.to || ms < allowed || isRepeatable || isPooled) return
    this.#must(call, began > from || ended! <= from + allowed, 'a killed process is noticed at once')
  }

  #checkUnchanged(call: Call): void {
    const { isPooled, isRepeatable } = KINDS[call.plan.kind]!
    const alone = this.#reference[call.plan.id]!
    this.#must(call, call.outcome!.resolved, 'a call between live processes succeeds')
    this.#checkResults(call)
    const handled = isPooled && isRepeatable ? [...new Set(call.handled)] : call.handled
    this.#must(
      call,
      isSame(call, handled, alone.handled),
      'each handler runs once, and gets each part once and in order'
    )
  }

  #checkResults(call: Call): void {
    const { received } = this.#reference[call.plan.id]!
    // A new process recognises a message that its predecessor has handled.
    const actual = touchesRestart(call)
      ? call.received.map((one) => one.replace('duplicate', 'delivered'))
      : call.received
    this.#must(call, isSame(call, actual, received), 'a call has the results that it has when left alone')
  }

  #checkInterrupted(call: Call, { until }: Trouble): void {
    const { plan, handled, outcome } = call
    const { isRepeatable } = KINDS[plan.kind]!
    const alone = this.#reference[plan.id]!
    this.#must(
      call,
      handled.every((part) => alone.handled.includes(part)),
      'a part arrives whole'
    )
    this.#must(call, isRepeatable || new Set(handled).size === handled.length, 'nothing unrepeatable runs twice')
    if (!call.caller!.isAlive) return
    const { error } = outcome!
    if (error === undefined) this.#checkResults(call)
    else if (error.code === 'ERR_CIRCUIT_OPEN')
      this.#must(call, outcome!.began <= until, 'a circuit is open only while its process is down')
    else if (NO_WORKER.codes.includes(error.code!))
      this.#must(call, outcome!.took >= NO_WORKER.ms, 'a message waits a minute for its worker')
    else this.#must(call, LOST_PEER.includes(error.code!), 'a call to a restarted process fails as one to a lost peer')
  }

  #must({ plan, outcome, handled, received }: Call, holds: boolean, invariant: string, details: object = {}): void {
    if (holds) return
    const { what, began, ended, error } = outcome ?? {}
    this.#sim.must(false, invariant, {
      what,
      error: error && `${error.code}: ${error.message}`,
      faults: this.#episode.faults.map(({ kind, node, ms }) => `${kind} of ${node} for ${Math.round(ms)} ms`),
      at: plan.at,
      began,
      ended,
      ...details,
      parts: plan.sizes.length,
      protection: plan.protection,
      handled,
      received
    })
  }
}

/** A request whose link had yet to open when its host went away waits only within its timeout. */
function expiredUnsent({ plan, outcome, handled }: Call): boolean {
  const error = outcome?.error as MeshError | undefined
  if (error === undefined || plan.at >= 0 || !KINDS[plan.kind]!.isRequest || handled.length > 0) return false
  const isUnsent =
    error.code === 'ERR_NO_RESPONDERS' || (error.code === 'ERR_TIMEOUT' && error.details?.['started'] === false)
  return isUnsent && outcome!.took >= REQUEST_TIMEOUT_MS
}

function isSame({ plan }: Call, actual: readonly string[], expected: readonly string[]): boolean {
  if (KINDS[plan.kind]!.isUnordered) return isDeepStrictEqual(actual.toSorted(), expected.toSorted())
  return isDeepStrictEqual(actual, expected)
}
