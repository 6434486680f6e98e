/** Starts, drains and stops a node's services in dependency order. */

import { MeshError, toRemoteShape } from '../../protocols/errors.ts'
import { operationOf } from '../../protocols/jobs/operations.ts'
import { withDeadline } from '../base/deadline.ts'
import { CallChannel } from '../consensus/paged/call-channel.ts'
import { latestRestore } from '../consensus/replica/store/restore-marker.ts'
import type { GatewayComponents } from '../gateways/gateway.ts'
import { randomIds } from '../gateways/random-ids.ts'
import { Departures } from '../membership/departures.ts'
import { HolderStore } from '../membership/holder-store.ts'
import { Rejoiner } from '../membership/rejoiner.ts'
import { callerOf } from '../security/authorization/caller-identity.ts'
import type { AbandonedWork } from './abandoned.ts'
import { isAgentChange } from './events.ts'
import { NodeJoinGate } from './join-gate.ts'
import { assertOutsideMesh } from './mesh-settings.ts'
import { metricsOf } from './metrics/metrics.ts'
import type { Node } from './node.ts'
import { ReadinessTracker } from './readiness.ts'
import type { Services } from './services.ts'

/** How long a stopping node waits for the rest of the messages that have begun to arrive. */
const ARRIVAL_TIMEOUT_MS = 500
/** How long closing links may go without progress. */
const LINK_CLOSE_TIMEOUT_MS = 500
const IDLE_POLL_MS = 5

export class Lifecycle {
  readonly joinGate: NodeJoinGate
  readonly #services: Services
  readonly #readiness: ReadinessTracker
  #control: AsyncDisposable | undefined
  #rejoiner: Rejoiner | undefined
  #closing = false
  #abandoned: AbandonedWork | undefined

  constructor(services: Services) {
    this.#services = services
    this.#readiness = new ReadinessTracker(services)
    this.joinGate = new NodeJoinGate(services, this.#readiness)
  }

  /** `node` answers the control socket. Without it, none is opened. */
  async start(node?: Node): Promise<void> {
    const services = this.#services
    await services.roles?.start()
    await services.persistence.open()
    await services.roles?.open()
    if (services.enrolment === undefined) assertOutsideMesh(services.config, services.store)
    else await services.enrolment.open(await latestRestore(services.persistence.marks))
    if (node !== undefined) await this.#openControl(node)
    await services.keys.open()
    await services.delivery.load()
    await services.jobs.load()
    await services.pubsub.open({ store: services.store, disk: services.persistence.disk?.folder('publications') })
    services.gossip.maps.start()
    services.rates.start()
    services.states.review()
    await services.datagrams?.start()
    await services.host.start()
    if (services.enrolment !== undefined) await services.enrolment.join()
    services.overlay.start()
    if (services.store.durable) await this.#startRejoiner()
    if (!this.#closing) await services.membership.start()
    if (this.#closing) throw new MeshError('ERR_STOPPED', 'The node was stopped during start-up.')
    await services.consensus.start()
    await this.#openGateways()
    services.load?.start()
    // A simulated node has no event-loop lag, because virtual time stands still while it works.
    if (services.platform.busy !== undefined) services.shedder.start(services.platform.busy)
    services.events.endBacklog()
    this.#readiness.started()
    services.monitoring.reporter.phase = 'ready'
  }

  async #startRejoiner(): Promise<void> {
    const { config, platform, persistence, host, membership, clock, store, copies, emit } = this.#services
    const { rejoining } = platform.network
    const restore = await latestRestore(persistence.marks).catch(() => 'unreadable')
    if (rejoining === undefined || this.#closing) return
    const holders = new HolderStore(copies, this.#services.absentHosts, store, clock)
    this.#rejoiner = new Rejoiner({ host, rejoining, membership, clock, rng: platform.rng, store, holders, emit })
    await this.#rejoiner.start(config, restore)
  }

  /** The node works without its control socket, so a failure does not fail the start. */
  async #openControl(node: Node): Promise<void> {
    try {
      this.#control = await this.#services.platform.control?.(node)
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      this.#services.emit({ kind: 'control-unavailable', code, message })
    }
  }

  async #openGateways(): Promise<void> {
    const services = this.#services
    const { routeSync, registry, foreign, host, name, clock, links, emit } = services
    const { limits } = services.config
    const components: GatewayComponents = {
      peer: host.peer,
      name,
      clock,
      hosts: foreign,
      emit,
      gate: services.platform.network.gate,
      randomId: randomIds(services.platform.rng),
      store: services.store,
      revocations: services.roles?.lists,
      requestTimeout: (name, type) =>
        limits.requestTimeout + services.router.maxDurationOf({ name, operation: operationOf('handle', type) }),
      decoding: services.decoding,
      register: (agent, handlers, slots) => services.agents.register(agent, handlers, {}, slots),
      proxyAgent: (name, origin) => services.agents.proxyAgent(name, origin),
      hostRefusal: (certificate, name, peer = host.peer) =>
        services.authority.refusal('host', { peer, certificate }, name),
      takeOver: (takeover) => services.jobs.takeOver(takeover),
      openChannel: (protocol, serve) =>
        new CallChannel({ protocol, serve, self: host.peer, clock, links, limits, boundsReplies: true }),
      callerOf: (message) => callerOf(services.authority, message),
      discovery: services.discovery,
      departures: new Departures(services.membership, clock),
      jobs: (caller) => services.jobs.api(caller ?? 'anonymous'),
      actions: services.delivery.actions,
      agents: (name) => routeSync.locations(name, registry),
      isPlaced: (name) => services.placedHosts.has(name),
      awaitsReturn: (name) => services.absentHosts.awaited(name, undefined).length > 0,
      changes: (signal) => services.events.read(signal, isAgentChange),
      refused: () => void services.counters.outsidersRefused++,
      readiness: () => this.#readiness.current(),
      joinGate: this.joinGate,
      metrics: () => metricsOf(services)
    }
    this.joinGate.start()
    for (const gateway of services.platform.gateways ?? []) await gateway.start(components)
  }

  /** Whether stopping now would fail a job: one that runs here, or one that this node or a gateway's client awaits. */
  get hasRunningJobs(): boolean {
    const { agents, pubsub, pipelines, caller, delivery, jobs, platform } = this.#services
    return (
      agents.inboxes().some((inbox) => inbox.active > 0) ||
      pubsub.busy ||
      pipelines.busy ||
      caller.outstanding > 0 ||
      delivery.awaitsHandler ||
      jobs.busy ||
      (platform.gateways ?? []).some(({ busy }) => busy)
    )
  }

  /**
   * Stops taking work, and resolves when all accepted work is done and all sends have left or are acknowledged.
   * The caller waits for `timeout` ms.
   */
  async drained(timeout: number): Promise<void> {
    const services = this.#services
    const handOvers = (services.platform.gateways ?? []).flatMap((gateway) => gateway.handOver?.() ?? [])
    if (handOvers.length > 0) await Promise.all(handOvers)
    services.caller.beginDrain()
    services.pipelines.beginDrain()
    services.links.reconnections.drain()
    services.monitoring.drain()
    this.#readiness.stopping()
    services.pubsub.flush()
    // Started early so that a slow handler cannot use up their time, and awaited last for what handlers add.
    void services.pubsub.drained(timeout)
    void services.gossip.drained()
    void services.gossip.maps.drained()
    await Promise.allSettled([
      services.agents.withdrawAll(),
      services.delivery.scheduler.drain(),
      ...(services.platform.gateways ?? []).map((gateway) => gateway.drain?.())
    ])
    await this.#idle()
    await services.pipelines.drain()
    // The handler of a subscription may send, and a delayed message may become due, during the later steps.
    do {
      await services.delivery.drained()
      await this.#idle()
      await services.receiver.quiet()
      await Promise.all([services.pubsub.drained(), services.gossip.drained(), services.gossip.maps.drained()])
    } while (!this.#closing && services.delivery.abandoned.messages > 0)
    if (!this.#closing) await services.rates.drained()
    if (!this.#closing) await services.agents.endDrain()
  }

  /** The accepted work that `close` has discarded. Queue groups and gossip know their share only once they have closed. */
  get abandoned(): AbandonedWork {
    const { pubsub, gossip } = this.#services
    return { ...this.#abandoned!, publications: pubsub.abandoned, ...gossip.abandoned }
  }

  #unfinished(): AbandonedWork {
    const { delivery, agents, handling, rates, platform } = this.#services
    const sent = delivery.abandoned
    const received = agents.inboxes().reduce((sum, inbox) => sum + inbox.unrepeatable, handling.unrepeatable)
    return {
      ...sent,
      messages: sent.messages + received,
      publications: 0,
      tasks: (platform.gateways ?? []).reduce((sum, { abandoned = 0 }) => sum + abandoned, 0),
      rumours: 0,
      mapWrites: 0,
      stateKeys: agents.abandonedState,
      rateLimitKeys: rates.unsaved
    }
  }

  /** When a backlog on any link or in the broadcast last advanced, in monotonic ms. */
  get movedAt(): number {
    const links = Iterator.from(this.#services.links.all())
    return links.reduce((at, { progress }) => Math.max(at, progress.movedAt), this.#services.gossip.movedAt)
  }

  async #idle(): Promise<void> {
    const { links, order, sequencer, caller, agents, requests, jobs, clock } = this.#services
    const busy = (): boolean =>
      links.waiting ||
      requests.moving ||
      jobs.busy ||
      order.waiting + sequencer.waiting + caller.outstanding > 0 ||
      agents.inboxes().some((inbox) => inbox.busy)
    links.flush()
    while (!this.#closing && busy()) await new Promise<void>((resolve) => clock.after(IDLE_POLL_MS, resolve))
  }

  /** A large job that is cut off gets no refusal, so its sender would have to assume that it has started. */
  async #finishArrivals(): Promise<void> {
    const { links, clock } = this.#services
    const deadline = clock.monotonic() + ARRIVAL_TIMEOUT_MS
    while (links.receiving && clock.monotonic() < deadline)
      await new Promise<void>((resolve) => clock.after(IDLE_POLL_MS, resolve))
  }

  /**
   * Leaves the mesh and releases all resources. Each step enforces its own timeout. A step that fails
   * does not keep the later ones from running, and the first failure is thrown at the end.
   */
  async close(): Promise<void> {
    const services = this.#services
    const failures: unknown[] = []
    const failed = (error: unknown): void => void failures.push(error)
    this.#closing = true
    this.#abandoned = this.#unfinished()
    this.#readiness.stopping()
    this.#rejoiner?.stop()
    services.authority.stop()
    const stopped = new MeshError('ERR_STOPPED', 'The node is stopped.')
    services.handling.stop(stopped)
    services.placedHosts.stop()
    services.absentHosts.stop()
    services.cycles.stop()
    services.sequencer.stop()
    await Promise.allSettled((services.platform.gateways ?? []).map((gateway) => gateway.stop()))
    await services.pipelines.close({ drain: false }).catch(() => {})
    await services.pubsub.stop().catch(failed)
    await services.gossip.stop().catch(failed)
    services.rates.stop()
    services.discovery.stop()
    services.monitoring.stop()
    services.sealing.stop()
    services.keys.stop()
    if (services.enrolment !== undefined) await services.enrolment.stop().catch(failed)
    services.roles?.stop()
    await services.jobs.stop(stopped).catch(failed)
    // Release locks and leadership so that peers need not wait for the leases to expire.
    await services.consensus.prepareToStop().catch(failed)
    services.consensus.stop()
    services.directory.stop()
    services.overlay.stop()
    // Batches that wait for more messages must leave before the peers drop this node.
    services.links.flush()
    await services.membership.stop({ leave: true }).catch(() => {})
    if (services.links.receiving) await this.#finishArrivals()
    services.agents.stop()
    services.load?.stop()
    services.shedder.stop()
    services.work.stop()
    services.delivery.stop()
    services.caller.stop()
    // While the links are open, tell the senders which jobs were interrupted and which were handled.
    services.handling.end(stopped)
    await services.receiver.quiet()
    services.pools.stop(stopped)
    services.stalls.stop()
    services.requests.stop()
    services.pointToPoint.stop()
    services.order.stop()
    services.paths.stop()
    services.timerQueue.stop()
    services.routeSync.stop()
    services.coalescer.stop()
    services.refusals.stop()
    // A silent peer never confirms the close. Stopping the host then ends its links.
    const silence = { timeout: LINK_CLOSE_TIMEOUT_MS, movedAt: () => this.movedAt }
    await withDeadline(services.links.stop(), services.clock, silence).catch(() => {})
    await services.datagrams?.stop().catch(failed)
    // Record the handled messages, even though their acknowledgements can no longer be sent.
    await services.receiver.quiet()
    await services.host.stop().catch(failed)
    await this.#control?.[Symbol.asyncDispose]().then(undefined, failed)
    await services.persistence.close().catch(failed)
    await services.platform.tracer?.stop().catch(failed)
    services.log.flush()
    services.events.close()
    if (failures.length > 0) throw failures[0]
  }
}
