/** Starts, drains and stops a node's services in dependency order. */

import { MeshError } from '../../protocols/errors.ts'
import { withDeadline } from '../base/deadline.ts'
import { CONTROL_PLANE } from '../consensus/groups.ts'
import type { GatewayComponents } from '../gateways/gateway.ts'
import { isAgentChange } from './events.ts'
import { metricsOf } from './metrics/metrics.ts'
import { ReadinessTracker } from './readiness.ts'
import type { Services } from './services.ts'

/** How long a drain waits for peers to confirm that its agents are withdrawn. A dead peer never does. */
const WITHDRAW_TIMEOUT_MS = 1_000
const IDLE_POLL_MS = 5

export class Lifecycle {
  readonly #parts: Services
  readonly #readiness: ReadinessTracker
  #closing = false

  constructor(parts: Services) {
    this.#parts = parts
    this.#readiness = new ReadinessTracker(parts)
  }

  async start(): Promise<void> {
    const parts = this.#parts
    await parts.persistence.open()
    await parts.keys.open()
    await parts.delivery.load()
    await parts.pubsub.open({ store: parts.store, disk: parts.world.disk?.folder('publications') })
    await parts.datagrams?.start()
    await parts.host.start()
    parts.overlay.start()
    if (!this.#closing) await parts.membership.start()
    if (this.#closing) throw new MeshError('ERR_STOPPED', 'The node was stopped during start-up.')
    const { voters } = parts.config.controlPlane
    if (voters.length > 0) await parts.consensus.open(CONTROL_PLANE, { voters })
    await this.#openGateways()
    parts.load?.start()
    // A simulated node has no event-loop lag, because virtual time stands still while it works.
    if (parts.world.busy !== undefined) parts.shedder.start(parts.world.busy)
    parts.events.endBacklog()
    this.#readiness.started()
  }

  async #openGateways(): Promise<void> {
    const parts = this.#parts
    const { routeSync, registry, foreign, host, name, clock, emit } = parts
    const inside: GatewayComponents = {
      peer: host.peer,
      name,
      clock,
      hosts: foreign,
      emit,
      gate: parts.world.network.gate,
      store: parts.store,
      register: (agent, handlers, slots) => parts.agents.register(agent, handlers, {}, slots),
      guest: (name, origin) => parts.agents.guest(name, origin),
      hostRefusal: (caller, name) => parts.authority.refusal('host', { peer: host.peer, certificate: caller }, name),
      maxCrashes: parts.config.limits.maxCrashes,
      actions: parts.delivery.actions,
      agents: (name) => routeSync.locations(name, registry),
      changes: (signal) => parts.events.read(signal, isAgentChange),
      refused: () => void parts.counters.outsidersRefused++,
      readiness: () => this.#readiness.current(),
      metrics: () => metricsOf(parts)
    }
    for (const gateway of parts.world.gateways ?? []) await gateway.start(inside)
  }

  get hasRunningHandlers(): boolean {
    return [...this.#parts.registry].some(({ inbox }) => inbox.active > 0)
  }

  /** Stops taking work, and resolves when all accepted work is done and all sends have left or are acknowledged. */
  async drained(): Promise<void> {
    const parts = this.#parts
    parts.caller.beginDrain()
    this.#readiness.stopping()
    parts.pubsub.flush()
    // Started early so that a slow handler cannot use up its time, and awaited last for what handlers publish.
    void parts.pubsub.drained()
    await Promise.allSettled([
      withDeadline(parts.agents.withdrawAll(), parts.clock, { timeout: WITHDRAW_TIMEOUT_MS }),
      parts.delivery.scheduler.drain(),
      parts.gossip.drained(),
      ...(parts.world.gateways ?? []).map((gateway) => gateway.drain?.())
    ])
    await this.#idle()
    await parts.pipelines.drain()
    await parts.delivery.drained()
    await this.#idle()
    await parts.receiver.quiet()
    await parts.pubsub.drained()
  }

  async #idle(): Promise<void> {
    const { links, order, sequencer, caller, registry, clock } = this.#parts
    const busy = (): boolean =>
      links.waiting ||
      order.waiting + sequencer.waiting + caller.outstanding > 0 ||
      [...registry].some(({ inbox }) => inbox.busy)
    links.flush()
    while (!this.#closing && busy()) await new Promise<void>((resolve) => clock.after(IDLE_POLL_MS, resolve))
  }

  /** Leaves the mesh and releases all resources. Each step enforces its own timeout. */
  async close(): Promise<void> {
    const parts = this.#parts
    this.#closing = true
    this.#readiness.stopping()
    parts.authority.stop()
    const stopped = new MeshError('ERR_STOPPED', 'The node is stopped.')
    parts.handling.stop(stopped)
    parts.sequencer.stop()
    await Promise.allSettled((parts.world.gateways ?? []).map((gateway) => gateway.stop()))
    await parts.pipelines.close({ drain: false }).catch(() => {})
    await parts.pubsub.stop().catch(() => {})
    await parts.gossip.stop()
    parts.rates.stop()
    parts.discovery.stop()
    parts.sealing.stop()
    parts.keys.stop()
    // Release locks and leadership so that peers need not wait for the leases to expire.
    await parts.consensus.letGo()
    parts.consensus.stop()
    parts.directory.stop()
    parts.overlay.stop()
    await parts.membership.stop({ leave: true }).catch(() => {})
    parts.agents.stop()
    parts.load?.stop()
    parts.shedder.stop()
    parts.work.stop()
    parts.delivery.stop()
    parts.caller.stop()
    parts.pools.stop(stopped)
    parts.requests.stop()
    parts.pointToPoint.stop()
    parts.order.stop()
    parts.paths.stop()
    parts.alarm.stop()
    parts.routeSync.stop()
    parts.coalescer.stop()
    parts.refusals.stop()
    await parts.links.stop()
    await parts.datagrams?.stop()
    parts.handling.end(stopped)
    // Record the handled messages, even though their acknowledgements can no longer be sent.
    await parts.receiver.quiet()
    await parts.host.stop()
    await parts.persistence.close()
    await parts.world.tracer?.stop()
    parts.log.flush()
    parts.events.close()
  }
}
