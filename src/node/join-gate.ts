/** Keeps a node from acting on a view that lacks the mesh's agents, subscriptions, maps and rate limits. */

import { MeshError } from '../../protocols/errors.ts'
import type { LocalAgent } from '../agent/host/registry.ts'
import { isExposed, RELAY_TAG } from '../gateways/expose.ts'
import type { JoinGate, MeshNeed } from '../gateways/gateway.ts'
import { HOST_WAIT_MS } from '../routing/placed-hosts.ts'
import type { ReadinessTracker } from './readiness.ts'
import type { Services } from './services.ts'

/** How long a call is held. A node with agents of its own waits as long for peers, so it refuses no call for them. */
const HOLD_MS = 5_000
/** How long other bootstrap peers are awaited after the first, which may be new itself. It is below `HOLD_MS`. */
const SETTLE_MS = 4_000
/** After this time without a peer, the node serves topics and workers alone. It also stops waiting for its module. */
const ALONE_MS = 30_000
/** How long the node's own calls wait for the first join. It is below the default timeout of an acknowledged publication. */
const FIRST_JOIN_MS = 4_000
const POLL_MS = 25

/**
 * A node is `joining` until it has the views of the peers that it has reached. It is `isolated` while its last peer is
 * dead, because the mesh may still exist. If that peer has left, the node is the whole mesh, and so is a seed.
 */
export class NodeJoinGate implements JoinGate {
  readonly #services: Services
  readonly #readiness: ReadinessTracker
  #state: 'joining' | 'joined' | 'isolated' = 'joining'
  /** When the gateways opened, and when the first exchange of views was noticed, in monotonic ms. */
  #openedAt = 0
  #metAt: number | undefined
  #firstJoin: Promise<void> | undefined
  /** Set once the wait for the first join has ended, whatever its result. */
  #hasWaited = false

  constructor(services: Services, readiness: ReadinessTracker) {
    this.#services = services
    this.#readiness = readiness
  }

  start(): void {
    const { membership, clock } = this.#services
    this.#openedAt = clock.monotonic()
    membership.subscribe((event) => {
      if (event.kind !== 'member-down' || !Iterator.from(membership.members()).next().done) return
      this.#state = event.reason === 'left' ? 'joined' : 'isolated'
      this.#metAt = undefined
    })
    // With these two facts at hand, the first call of a seed or of a node that has joined is not held.
    void this.#readiness.checkSeed()
    membership.joined(1).then(
      () => this.#isJoined(),
      () => {}
    )
  }

  stop(): void {
    this.#hasWaited = true
  }

  /** See `FirstJoin`. */
  firstJoin(): Promise<void> | undefined {
    if (this.#firstJoin === undefined && !this.#awaitsFirstJoin) return undefined
    return this.#hasWaited ? undefined : (this.#firstJoin ??= this.#waitForFirstJoin())
  }

  get #awaitsFirstJoin(): boolean {
    return !this.#hasWaited && this.#state === 'joining' && !this.#isJoined()
  }

  async #waitForFirstJoin(): Promise<void> {
    await this.#poll(FIRST_JOIN_MS, () => !this.#awaitsFirstJoin)
    const { peers, attempts } = this.#services.membership.joinStatus()
    const hasFailed = this.#awaitsFirstJoin && peers === 0
    this.#hasWaited = true
    if (!hasFailed) return
    const summary =
      `The node has reached no peer after waiting ${FIRST_JOIN_MS} ms. Until it does, publications reach only its own ` +
      'subscribers, shared maps hold only its own entries, and shared rate limits grant it their whole quota.'
    this.#services.emit({ kind: 'join-failed', message: [summary, ...attempts].join(' ') })
  }

  hold(need: MeshNeed): Promise<void> | undefined {
    return this.#admits(need) ? undefined : this.#wait(need)
  }

  async check(): Promise<void> {
    if (!this.#isHealthy) await this.#readiness.checkSeed()
    if (!this.#isHealthy && (this.#metAt === undefined || this.#isLoading)) throw this.#refusal()
  }

  /** A gateway without peers is healthy only for its own handlers. HTTP workers and remote A2A agents do not count. */
  get #isHealthy(): boolean {
    const isOwn = ({ inbox }: LocalAgent): boolean =>
      !inbox.hasOutsideWorkers && !inbox.describe().tags.includes(RELAY_TAG)
    return this.#admits(['*']) && (this.#isJoined() || [...this.#services.registry].some(isOwn))
  }

  async #wait(need: MeshNeed): Promise<void> {
    const { clock } = this.#services
    const deadline = clock.monotonic() + HOLD_MS
    const mayWait = (): boolean => this.#hastenHosts(need) || clock.monotonic() < deadline
    await this.#poll(HOST_WAIT_MS, () => this.#admits(need) || this.#readiness.state === 'draining' || !mayWait())
    if (!this.#admits(need)) throw this.#refusal()
  }

  /** Keeps the reconnecting hosts of a needed agent being dialled. Returns false if there are none. */
  #hastenHosts(need: MeshNeed): boolean {
    const { absentHosts, links } = this.#services
    const name = typeof need === 'string' ? undefined : absentHosts.find((agent) => isExposed(need, agent))
    if (name === undefined) return false
    for (const peer of absentHosts.awaited(name, undefined)) links.reconnections.hasten(peer)
    return true
  }

  /** Resolves once `isOver`, or after `ms`. */
  async #poll(ms: number, isOver: () => boolean): Promise<void> {
    const { clock } = this.#services
    const deadline = clock.monotonic() + ms
    void this.#readiness.checkSeed()
    while (!isOver() && clock.monotonic() < deadline)
      await new Promise<void>((resolve) => clock.after(POLL_MS, resolve))
  }

  #admits(need: MeshNeed): boolean {
    const isJoined = this.#isJoined()
    if (isJoined && (typeof need === 'string' || !this.#isLoading)) return true
    const { router, config } = this.#services
    if (typeof need === 'object' && need.length === 1 && router.has(need[0]!)) return true
    if (typeof need === 'object') return this.#age >= HOLD_MS && this.#hosts(need)
    if (this.#state === 'isolated') return true
    if (need === 'voters') return config.controlPlane.expect !== undefined || config.controlPlane.voters.length > 0
    return this.#age >= ALONE_MS || this.#admits(['*'])
  }

  #isJoined(): boolean {
    if (this.#state === 'joined' || this.#readiness.isSeed) return true
    const { membership, clock } = this.#services
    const { exchanged, isSettled } = membership.joinProgress
    if (exchanged === 0) return false
    this.#metAt ??= clock.monotonic()
    if (isSettled || clock.monotonic() - this.#metAt >= SETTLE_MS) this.#state = 'joined'
    return this.#state === 'joined'
  }

  /** Whether this node has a matching agent with handlers. */
  #hosts(patterns: readonly string[]): boolean {
    const { registry, router, host } = this.#services
    return [...registry].some(
      ({ name, instance }) =>
        isExposed(patterns, name) && router.group(name)?.member(host.peer, instance)?.operations?.size !== 0
    )
  }

  get #age(): number {
    return this.#services.clock.monotonic() - this.#openedAt
  }

  /** The listener opens before other gateways have registered their agents. */
  get #isLoading(): boolean {
    return (
      (this.#readiness.state === 'starting' || this.#services.platform.isLoading?.() === true) && this.#age < ALONE_MS
    )
  }

  /** The code tells a caller that nothing ran and it may try elsewhere. */
  #refusal(): MeshError {
    const cause = this.#isLoading ? 'is loading its agents' : 'has not joined the mesh, or has lost its peers,'
    return new MeshError('ERR_OVERLOADED', `The node ${cause} and did not start this call. Retry, or use another node.`)
  }
}
