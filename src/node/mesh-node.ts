/** The implementation of the public `Node` interface. */

import type { Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../protocols/errors.ts'
import type { Agent } from '../agent/agent.ts'
import { DRAIN_TIMEOUT_MS } from '../agent/handlers/handler-queue.ts'
import { type AgentKeys, agentKeys } from '../agent/host/keys.ts'
import { Placements } from '../agent/placement/placements.ts'
import type { Placement } from '../agent/placement/types.ts'
import type { AgentHandlers } from '../agent/types.ts'
import { abortable, withDeadline } from '../base/deadline.ts'
import type { Reachability } from '../base/ports.ts'
import type { ConsensusGroup, ControlPlaneStatus, OpenConsensus, StopSafety } from '../consensus/types.ts'
import type { AgentContract, AgentDescription, DiscoveryQuery } from '../contracts/types.ts'
import type { DeadLetters } from '../delivery/sender/dead-letters/dead-letters.ts'
import { JOIN_GATE, type JoinGate } from '../gateways/gateway.ts'
import { gossipOf } from '../gossip/api.ts'
import type { Gossip } from '../gossip/api-types.ts'
import type { Jobs } from '../jobs/types.ts'
import { checkWait, checkWaitKeys } from '../messaging/options/options.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { MeshObserver } from '../monitoring/types.ts'
import type { PipelineFeed } from '../pipeline/feed.ts'
import type { PipelineOptions } from '../pipeline/options.ts'
import type { Pipeline } from '../pipeline/pipeline.ts'
import type { Positions } from '../pubsub/common/types.ts'
import { rateLimits } from '../rate-limits/rate-limits.ts'
import type { RateLimits } from '../rate-limits/types.ts'
import type { AgentChange } from '../routing/events.ts'
import type { AgentLocation } from '../routing/route-sync.ts'
import { type AccessPolicy, accessPolicy } from '../security/authorization/access-policy.ts'
import type { Hosts } from '../security/hosts/types.ts'
import type { BackupResult, DataOptions } from '../storage/types.ts'
import type { Counters } from '../telemetry/core/counters.ts'
import type { Metric } from '../telemetry/metric.ts'
import { abandonedError } from './abandoned.ts'
import type { NodeConfig } from './config/config.ts'
import { isAgentChange, type NodeEvent } from './events.ts'
import { explainer } from './explain/explainer.ts'
import { type Gate, gate } from './gate.ts'
import { hostsOf } from './hosts.ts'
import { Lifecycle } from './lifecycle.ts'
import { metricsOf } from './metrics/metrics.ts'
import type { Node, Peer, PeerFilter, StopOptions } from './node.ts'
import { type Overlay, overlay } from './overlay.ts'
import { PeerList } from './peer-list.ts'
import type { Services } from './services.ts'

/** Equal to the default delivery timeout. */
const STOP_TIMEOUT_MS = 5_000
/** Time that `stop` reserves for leaving and closing after the drain, but at most half of its timeout. */
const LEAVE_RESERVE_MS = 1_000
/** Closing may take this long even if that overruns the `timeout`. Its steps wait up to 4.5 s for silent peers. */
const CLOSE_TIMEOUT_MS = 5_000

/** Checks the lifecycle state and arguments, then delegates to the node's services. */
export class MeshNode implements Node {
  readonly config: NodeConfig
  readonly name: string
  readonly peerId: PeerId
  readonly pipelines: { get(id: string): PipelineFeed }
  readonly jobs: Jobs
  readonly positions: Positions
  readonly deadLetters: DeadLetters
  readonly rateLimits: RateLimits
  readonly authority: AccessPolicy
  readonly overlay: Overlay
  readonly consensus: OpenConsensus
  readonly placement: Placement
  readonly gossip: Gossip
  readonly keys: AgentKeys
  readonly hosts: Hosts
  readonly explain: Node['explain']
  readonly #services: Services
  readonly #lifecycle: Lifecycle
  readonly #peers: PeerList
  readonly #libp2p: Libp2p | undefined
  #state: Node['state'] = 'stopped'
  #starting: Promise<void> | undefined
  /** Resolves once the node has stopped, with the error to report, if any. */
  #stopping: Promise<unknown> | undefined
  /** Aborted by `drain: false`, which also ends a drain in progress. */
  readonly #forced = new AbortController()

  constructor(config: NodeConfig, services: Services, libp2p: Libp2p | undefined) {
    this.config = config
    this.#services = services
    this.#lifecycle = new Lifecycle(services)
    this.#peers = new PeerList(services)
    this.#libp2p = libp2p
    services.membership.onDisplaced = () => void this.stop({ drain: false })
    const { peer } = services.host
    this.name = services.name
    this.peerId = peerIdFromString(peer)
    this.pipelines = { get: (id) => services.pipelines.get(id) }
    this.jobs = services.jobs.api()
    this.positions = services.pubsub.positions(() => this.#assertRunning())
    this.deadLetters = this.#deadLetters(services.delivery.letters)
    this.authority = accessPolicy(services.authority, (...given) => services.agents.delegate(...given))
    this.rateLimits = rateLimits(services.rates, () => this.#assertRunning())
    const hosts = (agent: string): boolean => services.registry.has(agent)
    this.keys = agentKeys(services.keys, hosts, () => this.#assertRunning())
    this.gossip = gossipOf({
      driver: services.gossip,
      messageBuilder: services.messageBuilder,
      clock: services.clock,
      peer,
      policy: services.policy,
      sealer: services.sealing.sealer,
      unsealing: services.unsealing,
      readers: services.readers,
      authority: services.authority,
      running: () => this.#assertRunning()
    })
    this.hosts = hostsOf(services.enrolment, () => this.#assertRunning())
    this.explain = explainer(services)
    this.overlay = overlay(services.overlay, () => this.#assertRunning())
    this.placement = new Placements({
      clock: services.clock,
      withGroup: (group, wait, call) => {
        this.#assertRunning()
        return services.consensus.withGroup(group, wait, call)
      },
      mayHave: (agent, at) => services.agents.mayHave(agent, at),
      isUp: (agent, at) => services.agents.isUp(agent, at)
    })
    const open: OpenConsensusLoosely = async (group, options) => {
      this.#assertRunning()
      return services.consensus.open(group, options)
    }
    // The overloads derive the group's type from the state machine in its options.
    this.consensus = open as OpenConsensus
  }

  get state(): Node['state'] {
    return this.#state
  }

  get [JOIN_GATE](): JoinGate {
    return this.#lifecycle.joinGate
  }

  get multiaddrs(): Multiaddr[] {
    return this.#services.host.addresses().map((address) => multiaddr(address))
  }

  get reachability(): Reachability | undefined {
    return this.#services.host.reachability
  }

  get endpoints(): string[] {
    return this.#services.endpoints
  }

  get libp2p(): Libp2p {
    if (this.#libp2p === undefined)
      throw new MeshError('ERR_UNSUPPORTED', '`node.libp2p` is not available in a simulated mesh.')
    return this.#libp2p
  }

  get gate(): Gate {
    const { gatekeeper } = this.#services
    if (gatekeeper === undefined)
      throw new MeshError('ERR_UNSUPPORTED', '`node.gate` is not available in a simulated mesh.')
    return gate(gatekeeper, () => this.#assertRunning())
  }

  start(): Promise<void> {
    if (this.#stopping !== undefined)
      return Promise.reject(
        new MeshError('ERR_STOPPED', 'A stopped node cannot be restarted. Create a new one with `createNode()`.')
      )
    this.#starting ??= this.#start()
    return this.#starting
  }

  async #start(): Promise<void> {
    this.#state = 'starting'
    try {
      await this.#lifecycle.start(this)
      if (this.#state === 'starting') this.#state = 'started'
    } catch (error) {
      this.#state = 'stopped'
      await this.#lifecycle.close().catch(() => {})
      throw error
    }
  }

  ready(options: WaitOptions & { peers?: number } = {}): Promise<void> {
    try {
      this.#assertRunning()
      const { peers = 1 } = options
      checkWait(options)
      checkWaitKeys(options, 'peers')
      if (!Number.isSafeInteger(peers) || peers < 0) {
        throw new MeshError('ERR_CONFIG', 'peers must be a non-negative integer', { details: { key: 'peers' } })
      }
      const waiting = new AbortController()
      const removal = this.#services.enrolment?.removal
      const { membership, directory } = this.#services
      let isAnnouncing = false
      const join = async (): Promise<void> => {
        await membership.joinedOrRefused(peers, { signal: waiting.signal })
        // An agent that was registered while the node had no peers has not waited for its announcement.
        isAnnouncing = peers > 0 && membership.crowded
        if (isAnnouncing) await directory.flushed()
      }
      const joined = abortable(join(), removal, () => removal!.reason)
      const timedOut = (): MeshError => {
        const status = membership.joinStatus()
        const cause = isAnnouncing ? 'while announcing agents in the DHT' : `with ${status.peers} of ${peers} peers`
        const summary = `ready() timed out after ${options.timeout} ms ${cause}.`
        return new MeshError('ERR_TIMEOUT', [summary, ...status.attempts].join(' '), { details: status })
      }
      return withDeadline(joined, this.#services.clock, options, timedOut).finally(() => waiting.abort())
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async agent(name: string | AgentContract, handlers: object = {}, options: WaitOptions = {}): Promise<Agent> {
    this.#assertRunning()
    return this.#services.agents.register(name, handlers as AgentHandlers, options)
  }

  async discover(query: DiscoveryQuery = {}, options: WaitOptions = {}): Promise<AgentDescription[]> {
    this.#assertRunning()
    return this.#services.discovery.discover(undefined, query, options)
  }

  peers(filter?: PeerFilter): Peer[] {
    return this.#peers.list(filter)
  }

  agents(name?: string): AgentLocation[] {
    const { routeSync, registry, foreign } = this.#services
    return [...routeSync.locations(name, registry), ...foreign.locations(name)]
  }

  monitor(name: string, options: { signal?: AbortSignal } = {}): AsyncIterableIterator<AgentChange & { at: number }> {
    return this.#services.events.read(options.signal, (event): event is AgentChange & { at: number } => {
      return isAgentChange(event) && event.name === name
    })
  }

  events(options: { signal?: AbortSignal } = {}): AsyncIterableIterator<NodeEvent> {
    return this.#services.events.read(options.signal)
  }

  counters(): Counters {
    return { ...this.#services.counters }
  }

  metrics(): Metric[] {
    return metricsOf(this.#services)
  }

  async observe(): Promise<MeshObserver> {
    this.#assertRunning()
    return this.#services.monitoring.observe()
  }

  async flush(): Promise<void> {
    this.#services.pubsub.flush()
    this.#services.links.flush()
  }

  async pipeline(id: string, options: PipelineOptions, wait: WaitOptions = {}): Promise<Pipeline> {
    this.#assertRunning()
    checkWait(wait)
    checkWaitKeys(wait)
    return this.#services.pipelines.create(id, options, wait)
  }

  async safeToStop(): Promise<StopSafety> {
    this.#assertRunning()
    return this.#services.consensus.survey.safeToStop()
  }

  controlPlane(): ControlPlaneStatus {
    return this.#services.consensus.controlPlane
  }

  consensusGroups(): ConsensusGroup[] {
    return this.#services.consensus.all
  }

  #deadLetters(letters: DeadLetters): DeadLetters {
    return {
      list: (options) => {
        this.#assertRunning()
        if (options !== undefined) checkWaitKeys(options, 'agent', 'id', 'onIncomplete')
        return letters.list(options)
      },
      replay: async (id) => {
        this.#assertRunning()
        return letters.replay(id)
      },
      drop: async (id) => {
        this.#assertRunning()
        return letters.drop(id)
      }
    }
  }

  backup(path: string, options: DataOptions = {}): Promise<BackupResult> {
    return this.#services.persistence.backup(path, options)
  }

  async stop(options: StopOptions = {}): Promise<void> {
    checkWait({ timeout: options.timeout })
    checkWaitKeys(options, 'drain')
    // The calls that waited for the stop have had its error.
    if (this.#stopping !== undefined && this.#state === 'stopped') return
    if (options.drain === false || (this.#state !== 'started' && this.#stopping === undefined)) this.#forced.abort()
    this.#stopping ??= this.#stop(options.timeout)
    const error = await this.#stopping
    if (error !== undefined && !this.#forced.signal.aborted) throw error
  }

  async #stop(given: number | undefined): Promise<unknown> {
    const { signal } = this.#forced
    const timeout = given ?? (!signal.aborted && this.#lifecycle.hasRunningJobs ? DRAIN_TIMEOUT_MS : STOP_TIMEOUT_MS)
    this.#state = 'stopping'
    const { clock } = this.#services
    const late = (): MeshError =>
      new MeshError(
        'ERR_TIMEOUT',
        `\`stop()\` timed out after ${timeout} ms while the node was closing, so its last writes may not be stored. Give it a longer \`timeout\`.`
      )
    const end = clock.monotonic() + timeout
    if (!signal.aborted) {
      const forDraining = Math.max(timeout / 2, timeout - LEAVE_RESERVE_MS)
      // A transfer gets as long as a running handler would.
      const latest = given === undefined ? clock.monotonic() + DRAIN_TIMEOUT_MS - timeout : Number.NEGATIVE_INFINITY
      const movedAt = (): number => Math.min(latest, this.#lifecycle.movedAt)
      await withDeadline(this.#lifecycle.drained(forDraining), clock, { timeout: forDraining, movedAt, signal }).catch(
        () => {}
      )
    }
    // A start in progress must also notice the stop and release its resources.
    const failure = await withDeadline(
      Promise.all([this.#lifecycle.close(), this.#starting?.catch(() => {})]),
      clock,
      { timeout: Math.max(CLOSE_TIMEOUT_MS, end - clock.monotonic()) },
      late
    ).then(
      () => undefined,
      (error: unknown) => error
    )
    this.#state = 'stopped'
    return abandonedError(this.#lifecycle.abandoned, failure) ?? failure
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop({ drain: true })
  }

  #assertRunning(): void {
    if (this.#stopping !== undefined) throw new MeshError('ERR_STOPPED', 'The node is stopped.')
    if (this.#state !== 'started') throw new MeshError('ERR_STOPPED', 'The node has not started. Call `start()` first.')
  }
}

type OpenConsensusLoosely = (...given: Parameters<OpenConsensus>) => Promise<ConsensusGroup>
