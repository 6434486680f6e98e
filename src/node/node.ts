/** The public `Node` interface. */

import type { Libp2p, PeerId } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { Message } from '../../protocols/envelope/message/message.ts'
import type { Agent } from '../agent/agent.ts'
import type { ContractHandlers } from '../agent/handlers/contract-handlers.ts'
import type { AgentKeys } from '../agent/host/keys.ts'
import type { Placement } from '../agent/placement/types.ts'
import type { AgentHandlers } from '../agent/types.ts'
import type { Reachability } from '../base/ports.ts'
import type { ConsensusGroup, ControlPlaneStatus, OpenConsensus, StopSafety } from '../consensus/types.ts'
import type { AgentContract, AgentDescription, DiscoveryQuery } from '../contracts/types.ts'
import type { DeadLetters } from '../delivery/sender/dead-letters/dead-letters.ts'
import type { Gossip } from '../gossip/api-types.ts'
import type { Jobs } from '../jobs/types.ts'
import type { Receipt, Target, WaitOptions } from '../messaging/types.ts'
import type { MeshObserver } from '../monitoring/types.ts'
import type { PipelineFeed } from '../pipeline/feed.ts'
import type { PipelineOptions } from '../pipeline/options.ts'
import type { Pipeline } from '../pipeline/pipeline.ts'
import type { Positions } from '../pubsub/common/types.ts'
import type { RateLimits } from '../rate-limits/types.ts'
import type { AgentChange } from '../routing/events.ts'
import type { AgentLocation } from '../routing/route-sync.ts'
import type { AccessPolicy } from '../security/authorization/access-policy.ts'
import type { Hosts } from '../security/hosts/types.ts'
import type { BackupResult, DataOptions } from '../storage/types.ts'
import type { Counters } from '../telemetry/core/counters.ts'
import type { Metric } from '../telemetry/metric.ts'
import type { NodeConfig } from './config/config.ts'
import type { NodeEvent } from './events.ts'
import type { Explanation } from './explain/types.ts'
import type { Gate } from './gate.ts'
import type { Overlay } from './overlay.ts'

/** Another node of the mesh, as listed by `node.peers()`. */
export interface Peer {
  peerId: string
  name: string
  /** The name in the peer's certificate. Present only if this node has verified it against `security.certificate.ca`. */
  role?: string
  region: string | undefined
  zone: string | undefined
  /** The lowest recent round-trip time in ms. Undefined until one is measured. */
  rtt: number | undefined
  /** The names of the agents on that node. */
  agents: string[]
  /** The connection's transport, such as `'tcp'`, `'relay'` or `'memory'`. Undefined if not connected. */
  transport: string | undefined
  /** Present while the connection is lost and calls wait for a new one, for up to `limits.resumeTimeout`. */
  reconnecting?: true
}

/** Selects the nodes that `node.peers()` lists. */
export interface PeerFilter {
  /** Also lists the reconnecting peers that have been declared dead, without their agents. Default false. */
  all?: boolean | undefined
}

/** Options of `node.stop()`. */
export interface StopOptions {
  /**
   * Delivers, stores or hands over the work that the node has accepted. Default true. With false the node stops at
   * once, also during a drain, and `stop()` does not report what is lost.
   */
  drain?: boolean | undefined
  /**
   * The time for the whole stop, in ms. Default 25,000 if this node runs a handler or awaits a job, otherwise 5,000. If
   * a peer or the disk is silent, closing may take up to 5,000 after the drain.
   */
  timeout?: number | undefined
}

/** A member of the mesh that hosts agents. Create one with `createNode()`, or with `createMesh()` in tests. */
export interface Node extends AsyncDisposable {
  /** The configured display name, or the last eight characters of the peer ID. */
  readonly name: string
  /** The node's identity. It survives restarts if the node has a `dataDir`. */
  readonly peerId: PeerId
  /** The addresses to use in another node's `bootstrap`. Each ends in `/p2p/<PeerId>`. */
  readonly multiaddrs: Multiaddr[]
  /** With `nat`: whether and where peers could last dial this node. Undefined until a peer has tried. */
  readonly reachability: Reachability | undefined
  /** The addresses of the node's gateways, such as `['https://127.0.0.1:8443', 'http://127.0.0.1:9464/metrics']`. */
  readonly endpoints: string[]
  /** The underlying libp2p node. Throws `ERR_UNSUPPORTED` in a simulated mesh. */
  readonly libp2p: Libp2p
  /** The validated options, with defaults filled in. */
  readonly config: NodeConfig
  readonly state: 'stopped' | 'starting' | 'started' | 'stopping'

  /**
   * Starts listening and joins the mesh. Needed only with `start: false`. Rejects with `ERR_LISTEN`, or with
   * `ERR_STOPPED` after `stop()`, because a node cannot be restarted.
   */
  start(): Promise<void>
  /**
   * Resolves once this node has joined the mesh and exchanged agent lists with `peers` other nodes (default 1), so
   * messages to their agents can be routed. If its view is crowded, it also waits until its own agents are in the DHT.
   * There is no default timeout. Rejects with `ERR_TIMEOUT`, `ERR_ABORTED`, `ERR_CONFIG` or `ERR_STOPPED`, and with
   * `ERR_INCOMPATIBLE` if the bootstrap peers that answer have another protocol level.
   *
   * @example
   * await node.ready({ peers: 2, timeout: 10_000 })
   */
  ready(options?: WaitOptions & { peers?: number }): Promise<void>
  /**
   * Registers an instance of the agent that a contract declares. Data is validated before a handler runs.
   *
   * @example
   * await node.agent(greeter, { handle: { greet: ({ data }) => `hello ${data.name}` } })
   */
  agent<C extends AgentContract>(
    contract: C,
    handlers: NoInfer<ContractHandlers<C>>,
    options?: WaitOptions
  ): Promise<Agent>
  /**
   * Registers an agent instance and resolves once the mesh can find it. Instances with the same name share its
   * messages.
   *
   * Rejects with `ERR_CONFIG`, `ERR_LIMIT` (`limits.agents`), `ERR_TIMEOUT` or `ERR_ABORTED`, in which case nothing is
   * registered.
   *
   * @example
   * const planner = await node.agent('planner', {
   *   receive: ({ data }) => plan(data),
   *   handle: { 'plan.make': ({ data }) => make(data) }
   * })
   */
  agent(name: string, handlers?: AgentHandlers, options?: WaitOptions): Promise<Agent>
  /**
   * Describes the agents that match the query. Under access rules it shows what this node's PeerId may call. For the
   * permissions of an agent, use `agent.discover()`.
   *
   * @example
   * for (const { name, operations } of await node.discover({ tag: 'demo' })) console.log(name, operations)
   */
  discover(query?: DiscoveryQuery, options?: WaitOptions): Promise<AgentDescription[]>
  /**
   * Lists the other nodes in this node's membership view. The list is empty until the node has joined.
   *
   * @example
   * for (const { name, rtt } of node.peers()) console.log(name, rtt) // ms
   * const away = node.peers({ all: true }).filter(({ reconnecting }) => reconnecting)
   */
  peers(filter?: PeerFilter): Peer[]
  /**
   * Lists known local and remote agent instances, optionally only those called `name`. In a mesh larger than
   * `limits.members`, it covers only the nodes in the membership view.
   *
   * @example
   * const hosts = node.agents('worker').map(({ host }) => host)
   */
  agents(name?: string): AgentLocation[]
  /**
   * Yields future `agent-up`, `agent-down` and `agent-moved` events for one agent name. Ends when the node stops, the
   * loop is left or `signal` aborts.
   *
   * @example
   * for await (const { kind, peer } of node.monitor('worker')) console.log(kind, peer)
   */
  monitor(name: string, options?: { signal?: AbortSignal }): AsyncIterableIterator<AgentChange & { at: number }>
  /**
   * Explains how a message would be routed and encoded, without sending it. Throws `ERR_CONFIG` for an invalid target,
   * and `ERR_UNREPRESENTABLE` or `ERR_MESSAGE_TOO_LARGE` if a send would.
   *
   * @example
   * const { member, transport } = node.explain({ type: 'job.run', data: { job: 7 } }, 'worker')
   * console.log(member?.peer, transport.chosen, transport.reason)
   */
  explain(message: Partial<Message> & { data: unknown }, target: Target): Explanation
  /**
   * Explains whether a publication would use direct links, a broadcast or a consensus log, without sending it. The
   * result's `publication` describes the known subscribers and the alternatives. Throws `ERR_INVALID_TOPIC`,
   * `ERR_UNREPRESENTABLE` or `ERR_MESSAGE_TOO_LARGE`. Set `guarantee.replicated` to explain a replicated publication.
   *
   * @example
   * const { route, publication } = node.explain({ data: { total: 120 } }, { topic: 'orders.new' })
   * console.log(route.chosen, route.reason, publication?.hosts)
   */
  explain(message: Partial<Message> & { data: unknown }, to: { topic: string }): Explanation
  /**
   * Explains how a message was sent. Pass its receipt, or an object with the id of one of this node's last 1,024
   * messages, requests and publications. The result of `publish()` has the id, and a reply has its request's id in
   * `routing.correlation`. Throws `ERR_NO_SUCH_MESSAGE`.
   *
   * @example
   * const receipt = await planner.send('worker', { job: 7 })
   * const { transport, sent } = node.explain(receipt)
   * console.log(transport.chosen, transport.reason, sent?.attempts)
   */
  explain(sent: Pick<Receipt, 'id'>): Explanation
  /**
   * Yields the node's events until it stops, the loop is left or `signal` aborts. The first reader also gets the events
   * from start-up. A reader that falls more than 1,024 events behind loses the oldest.
   *
   * @example
   * for await (const event of node.events()) if (event.kind === 'dead-letter') console.warn(event.agent, event.code)
   */
  events(options?: { signal?: AbortSignal }): AsyncIterableIterator<NodeEvent>
  /**
   * Counts the messages dropped, rejected, spilled, redirected or shed since the node started.
   *
   * @example
   * const { dropped, shed } = node.counters()
   */
  counters(): Counters
  /**
   * Returns the node's [metrics](docs/monitoring.md#metrics), which `observability.listen` serves to Prometheus.
   * Without that option, durations are measured only from the first call until five minutes after the latest call.
   *
   * @example
   * const pending = node.metrics().find(({ name }) => name === 'phoenix_agent_pending')
   */
  metrics(): Metric[]
  /**
   * Opens a live [view of the whole mesh](docs/monitoring.md). Resolves once every known node has answered, or after a
   * second. Under access rules, a node reports only if this node has the `admin` permission for it.
   *
   * @example
   * await using observer = await node.observe()
   * const stuck = observer.snapshot().agents.filter(({ queued, rate }) => queued > 0 && rate === 0)
   */
  observe(): Promise<MeshObserver>
  /**
   * Writes pending batches now, as far as flow control allows, instead of at the end of the event-loop iteration. It
   * does not wait for delivery; use receipts for that.
   *
   * @example
   * await node.flush()
   */
  flush(): Promise<void>
  /**
   * Creates a pipeline coordinated by this node, and resolves once the mesh can find it. Rejects with
   * `ERR_ALREADY_REGISTERED` if this node already has the id, or with `ERR_CONFIG`, `ERR_LIMIT`, `ERR_TIMEOUT`,
   * `ERR_ABORTED` or `ERR_STOPPED`.
   *
   * @example
   * const pipeline = await node.pipeline('ingest', { stages: [{ name: 'parse', agent: 'parser', concurrency: 8 }] })
   * for await (const result of pipeline.process(source)) use(result)
   */
  pipeline(id: string, options: PipelineOptions, wait?: WaitOptions): Promise<Pipeline>
  /**
   * Sends items to a pipeline on any node, by its id.
   *
   * @example
   * await node.pipelines.get('ingest').send(item)
   */
  readonly pipelines: { get(id: string): PipelineFeed }
  /**
   * Mesh-wide rumours, and eventually consistent maps and sets that need no coordinator.
   *
   * @example
   * await node.gossip.spread('config.changed', { limit: 40 })
   * node.gossip.map('flags').set('dark-mode', true)
   */
  readonly gossip: Gossip
  /** Lists, rotates and revokes agent keys. */
  readonly keys: AgentKeys
  /** The jobs that any node has sent with `durable: 'replicated'`, and their schedules. */
  readonly jobs: Jobs
  /** Lists, declares and deletes the positions of replicated subscriptions and queue groups. */
  readonly positions: Positions
  /** Invites, lists and removes the hosts of a mesh that was started with `createMesh`. */
  readonly hosts: Hosts
  /** Lists, replays and drops messages that this node accepted but could not deliver. */
  readonly deadLetters: DeadLetters
  /** The node's access rules. */
  readonly authority: AccessPolicy
  /** Token-bucket rate limits, either local or shared between nodes. */
  readonly rateLimits: RateLimits
  /** The connection filter. Throws `ERR_UNSUPPORTED` in a simulated mesh. */
  readonly gate: Gate
  /** The overlay topology, which determines the connections kept and how broadcasts spread. */
  readonly overlay: Overlay
  /**
   * Opens a Raft group. This node is a member if it is in `voters` or `learners`, and otherwise a client. Make the same
   * call on every node. Opening a name again returns the same group. `voters` only sets the initial membership.
   *
   * `node.consensus('control-plane')` needs no `voters`. It waits for the mesh's control plane, by default for 5,000 ms,
   * and rejects with `ERR_NO_CONSENSUS` if there is none.
   *
   * Rejects with `ERR_VOTERS_MISMATCH` if `voters` is neither the initial nor the current list. Once the voters have
   * changed, a restarted node accepts any list with a past or present member. Rejects with `ERR_CORRUPT` if the disk
   * lacks data that other members rely on. Can also reject with `ERR_CONFIG`, `ERR_STORAGE` or `ERR_STOPPED`.
   *
   * @example
   * const config = await node.consensus('config', { voters: [a.peerId, b.peerId, c.peerId] })
   * await config.propose('limits.max', 40)
   * await config.read('limits.max') // 40, on whichever host
   */
  readonly consensus: OpenConsensus
  /** Lists the consensus groups that this node has opened. */
  consensusGroups(): ConsensusGroup[]
  /** Reports which control plane this node sees, its own role in it, and what is wrong, if anything. */
  controlPlane(): ControlPlaneStatus
  /**
   * Asks the other voters whether those that have caught up are a majority in each group in which this node votes.
   * Resolves within about two seconds. The answer reserves nothing, so stop one voter at a time.
   */
  safeToStop(): Promise<StopSafety>
  /** Assigns agents registered with `placed` to nodes, and moves them. */
  readonly placement: Placement
  /**
   * Writes a consistent, checksummed archive of the data folder, for `phoenix data restore`. It holds every write that
   * was acknowledged before the call, and the node's private keys. The node keeps running. Rejects with
   * `ERR_NO_DATA_DIR`, `ERR_CONFIG`, `ERR_CORRUPT`, `ERR_STORAGE` or `ERR_ABORTED`, and leaves `path` unchanged then.
   *
   * @example
   * const { bytes, sha256 } = await node.backup('/backups/edge-7.tar.gz')
   */
  backup(path: string, options?: DataOptions): Promise<BackupResult>
  /**
   * Drains the node, leaves the mesh and releases its resources. `timeout` applies in every state. It never exits the
   * process and is safe to call twice. Once the node has stopped, rejects with `ERR_ABANDONED` if accepted work was lost,
   * with the counts by kind in `details`, or with `ERR_STORAGE` or `ERR_TIMEOUT` if closing failed. Rejects with
   * `ERR_CONFIG` if an option is invalid.
   *
   * @example
   * await node.stop({ drain: true, timeout: 5_000 })
   */
  stop(options?: StopOptions): Promise<void>
}
