/** Keeps a gateway from answering from a view that lacks the mesh's agents. */

import { MeshError } from '../../protocols/errors.ts'
import type { LocalAgent } from '../agent/host/registry.ts'
import { sleep } from '../base/deadline.ts'
import { isExposed, RELAY_TAG } from '../gateways/expose.ts'
import type { JoinGate, MeshNeed } from '../gateways/gateway.ts'
import { HOST_WAIT_MS } from '../routing/placed-hosts.ts'
import type { ReadinessTracker } from './readiness.ts'
import type { Services } from './services.ts'

/** How long a call is held. */
const HOLD_MS = 5_000
/** For this long, a new gateway waits for its agents module, and sends workers to other gateways unless it has joined. */
const STARTUP_MS = 30_000
/** The end of loading causes no event. */
const LOADING_POLL_MS = 25

export class NodeJoinGate implements JoinGate {
  readonly #services: Services
  readonly #readiness: ReadinessTracker
  /** When the gateways opened, in monotonic ms. */
  #openedAt = 0

  constructor(services: Services, readiness: ReadinessTracker) {
    this.#services = services
    this.#readiness = readiness
  }

  start(): void {
    this.#openedAt = this.#services.clock.monotonic()
  }

  hold(need: MeshNeed): Promise<void> | undefined {
    return this.#admits(need) ? undefined : this.#wait(need)
  }

  async check(): Promise<void> {
    if (this.#isLoading || !(this.#services.membership.isJoined || this.#hasOwnHandlers)) throw this.#refusal()
  }

  /** A call is held for longer while the host of a needed agent is reconnecting. */
  async #wait(need: MeshNeed): Promise<void> {
    const { clock, membership, absentHosts } = this.#services
    const signal = this.#readiness.draining
    const began = clock.monotonic()
    const awaitsHost = (): boolean =>
      typeof need === 'object' && absentHosts.find((agent) => isExposed(need, agent)) !== undefined
    do {
      const timeout = began + (awaitsHost() ? HOST_WAIT_MS : HOLD_MS) - clock.monotonic()
      if (timeout < 1 || signal.aborted) throw this.#refusal()
      if (this.#isLoading) await sleep(clock, LOADING_POLL_MS)
      else await membership.whenJoined({ timeout: Math.min(timeout, HOLD_MS), signal })?.catch(() => {})
    } while (!this.#admits(need))
  }

  /** Topics, workers and voters need no join here, because publications and consensus groups have their own rules. */
  #admits(need: MeshNeed): boolean {
    const { membership, router, config } = this.#services
    if (typeof need === 'object')
      return (membership.isJoined && !this.#isLoading) || need.every((name) => router.has(name))
    if (membership.isJoined || this.#readiness.hasJoined) return true
    if (need === 'voters') return config.controlPlane.expect !== undefined || config.controlPlane.voters.length > 0
    return !this.#isStarting || this.#hasOwnHandlers
  }

  /** HTTP workers and remote A2A agents do not count. */
  get #hasOwnHandlers(): boolean {
    const { registry, router, host } = this.#services
    const isOwn = ({ name, instance, inbox }: LocalAgent): boolean =>
      !inbox.hasOutsideWorkers &&
      !inbox.describe().tags.includes(RELAY_TAG) &&
      router.group(name)?.member(host.peer, instance)?.operations?.size !== 0
    return [...registry].some(isOwn)
  }

  get #isStarting(): boolean {
    return this.#services.clock.monotonic() - this.#openedAt < STARTUP_MS
  }

  /** The listener opens before other gateways have registered their agents. */
  get #isLoading(): boolean {
    return (this.#readiness.state === 'starting' || this.#services.platform.isLoading?.() === true) && this.#isStarting
  }

  /** HTTP clients know this code to mean that nothing ran and they may try elsewhere. They must not see the addresses. */
  #refusal(): MeshError {
    const cause = this.#isLoading ? 'is loading its agents' : 'has not joined the mesh, or has lost its peers,'
    return new MeshError('ERR_OVERLOADED', `The node ${cause} and did not start this call. Retry, or use another node.`)
  }
}
