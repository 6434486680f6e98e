import type { Libp2p, PeerId } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { Message } from '../../protocols/envelope/message.ts'
import type { Agent } from '../agent/agent.ts'
import type { AgentHandlers, Receipt, Target, WaitOptions } from '../agent/types.ts'
import type { Counters } from '../core/flow/counters.ts'
import type { Reachability } from '../runtime/ports.ts'
import type { RateLimits } from '../runtime/rates/types.ts'
import type { BackupResult, DataOptions } from '../runtime/storage/types.ts'
import type { AgentKeys } from './agents/keys.ts'
import type { RulesInForce } from './authority/in-force.ts'
import type { NodeConfig } from './config/config.ts'
import type { ConsensusGroup, OpenConsensus } from './consensus/types.ts'
import type { DeadLetters } from './delivery/dead-letters.ts'
import type { AgentChange, NodeEvent } from './events.ts'
import type { Explanation } from './explain/types.ts'
import type { Gate } from './gate.ts'
import type { Gossip } from './gossip/types.ts'
import type { Metric } from './observability/metric.ts'
import type { Overlay } from './overlay.ts'
import type { PipelineFeed } from './pipeline/feed.ts'
import type { PipelineOptions } from './pipeline/options.ts'
import type { Pipeline } from './pipeline/pipeline.ts'
import type { Placement } from './placement/types.ts'
import type { AgentLocation } from './routing/atlas.ts'

/** Another host of the mesh, as this node sees it. */
export interface Peer {
  peerId: string
  name: string
  region: string | undefined
  zone: string | undefined
  /** The least of the last round trips, ms; undefined until one was measured. */
  rtt: number | undefined
  /** Names of the agents that live there. */
  agents: string[]
  /** `'tcp'`, `'relay'`, `'memory'`; undefined where there is no connection. */
  transport: string | undefined
}

export interface StopOptions {
  /** Withdraws the agents, returns unstarted jobs, and waits for running handlers and open sends. Default true. */
  drain?: boolean | undefined
  /** Bounds the whole stop, in ms. Default 25,000 if a handler is running, otherwise 5,000. */
  timeout?: number | undefined
}

/**
 * One agent host of the mesh. Made by `createNode`, or by `createMesh` in a simulation.
 */
export interface Node extends AsyncDisposable {
  /** The label given, or the end of the PeerId. */
  readonly name: string
  readonly peerId: PeerId
  /** What another node puts into `bootstrap`: each ends in /p2p/<PeerId>. */
  readonly multiaddrs: Multiaddr[]
  /** With `nat`: whether peers could dial this node when they last tried, and where. Undefined where nobody has. */
  readonly reachability: Reachability | undefined
  /** Where those reach this node that are no nodes of the mesh: `['https://127.0.0.1:8443', 'http://127.0.0.1:9464/metrics']`. */
  readonly endpoints: string[]
  /** The libp2p host underneath; undefined in a simulated mesh. */
  readonly libp2p: Libp2p
  readonly config: NodeConfig
  readonly state: 'stopped' | 'starting' | 'started' | 'stopping'

  /** Listens and joins. Throws `ERR_LISTEN`, `ERR_STOPPED` (a node that was stopped does not start again). */
  start(): Promise<void>
  /**
   * Resolves once membership and directory were exchanged both ways with `peers` others, default 1: messages to their agents can be
   * routed. `timeout` in ms, default none. Rejects with `ERR_TIMEOUT`, `ERR_ABORTED`, `ERR_CONFIG`, `ERR_STOPPED`.
   *
   * @example
   * await node.ready({ peers: 2, timeout: 10_000 })
   */
  ready(options?: WaitOptions & { peers?: number }): Promise<void>
  /**
   * Registers an instance of an agent; resolves once the mesh can find it. Rejects with `ERR_CONFIG` naming the key, `ERR_LIMIT`
   * (`limits.agents`), `ERR_TIMEOUT`, `ERR_ABORTED`: then nothing is registered.
   *
   * @example
   * const planner = await node.agent('planner', { receive: ({ data }) => plan(data), handle: { 'plan.make': ({ data }) => make(data) } })
   */
  agent(name: string, handlers?: AgentHandlers, options?: WaitOptions): Promise<Agent>
  /**
   * The others in the mesh, as this node sees them now; none before it has joined.
   *
   * @example
   * for (const { name, rtt } of node.peers()) console.log(name, rtt) // ms
   */
  peers(): Peer[]
  /**
   * Where agents, of that name or of any, live as this node knows it now, its own included. Of a mesh with more than
   * `limits.members` hosts it knows those in its view.
   *
   * @example
   * const hosts = node.agents('worker').map(({ host }) => host)
   */
  agents(name?: string): AgentLocation[]
  /**
   * What happens to the agents of a name from now on: `agent-up`, `agent-down`, `agent-moved`; `at` in wall-clock ms. Ends with the node, the loop or
   * `signal`.
   *
   * @example
   * for await (const { kind, peer } of node.monitor('worker')) console.log(kind, peer)
   */
  monitor(name: string, options?: { signal?: AbortSignal }): AsyncIterableIterator<AgentChange & { at: number }>
  /**
   * How a message would travel now, and why; sends nothing. Throws `ERR_CONFIG` for what is no target, `ERR_UNREPRESENTABLE` and
   * `ERR_MESSAGE_TOO_LARGE` as sending would.
   *
   * @example
   * const { member, transport } = node.explain({ type: 'job.run', data: { job: 7 } }, 'worker')
   * console.log(member?.peer, transport.chosen, transport.reason)
   */
  explain(message: Partial<Message> & { data: unknown }, target: Target): Explanation
  /**
   * How a publication would travel now, and why: over links, by a broadcast, or in a group's log; sends nothing. `publication` has who wants
   * it, as far as this node knows, and the other ways. Throws `ERR_INVALID_TOPIC`, `ERR_UNREPRESENTABLE`, `ERR_MESSAGE_TOO_LARGE`.
   *
   * @example
   * const { route, publication } = node.explain({ data: { total: 120 } }, { topic: 'orders.new' })
   * console.log(route.chosen, route.reason, publication?.hosts)
   */
  explain(message: Partial<Message> & { data: unknown }, to: { topic: string }): Explanation
  /**
   * How a message has travelled, and why: `sent` is its receipt, or has the id of one of the last 1,024 messages, requests and publications
   * that this node has sent. What `publish` resolves with has it, and a reply has that of its request in `routing.correlation`. Throws
   * `ERR_NO_SUCH_MESSAGE`.
   *
   * @example
   * const receipt = await planner.send('worker', { job: 7 })
   * const { transport, sent } = node.explain(receipt)
   * console.log(transport.chosen, transport.reason, sent?.attempts)
   */
  explain(sent: Pick<Receipt, 'id'>): Explanation
  /**
   * What happens on this node from now on, `at` in wall-clock ms; see `NodeEvent`. Ends with the node, the loop or `signal`. A reader that is slow
   * loses the oldest: 1,024 wait for it. The first reader also gets the events that were raised during start-up.
   *
   * @example
   * for await (const event of node.events()) if (event.kind === 'dead-letter') console.warn(event.agent, event.code)
   */
  events(options?: { signal?: AbortSignal }): AsyncIterableIterator<NodeEvent>
  /**
   * How many messages did not go their plain way since the node started: dropped, refused, spilled, redirected, shed. By name;
   * see `Counters`.
   *
   * @example
   * const { dropped, shed } = node.counters()
   */
  counters(): Counters
  /**
   * All that this node measures, as [Prometheus reads it](docs/metrics.md) where `observability.listen` is set. Without that, durations are taken
   * from the first call on, and for five minutes after the last.
   *
   * @example
   * const pending = node.metrics().find(({ name }) => name === 'phoenix_agent_pending')
   */
  metrics(): Metric[]
  /**
   * Gives every batch to its link now, as far as that has credit, instead of at the end of the turn. Waits for nobody: that a
   * message has come is for its receipt to say.
   *
   * @example
   * await node.flush()
   */
  flush(): Promise<void>
  /**
   * Makes this node the coordinator of a pipeline; resolves once the mesh can find it. Rejects with `ERR_CONFIG` naming
   * the key, `ERR_ALREADY_REGISTERED` (the mesh has one of that id), `ERR_LIMIT`, `ERR_TIMEOUT`, `ERR_ABORTED`, `ERR_STOPPED`.
   *
   * @example
   * const pipeline = await node.pipeline('ingest', { stages: [{ name: 'parse', agent: 'parser', concurrency: 8 }] })
   * for await (const result of pipeline.process(source)) use(result)
   */
  pipeline(id: string, options: PipelineOptions, wait?: WaitOptions): Promise<Pipeline>
  /**
   * Pipelines by their id, wherever they are coordinated.
   *
   * @example
   * await node.pipelines.get('ingest').send(item)
   */
  readonly pipelines: { get(id: string): PipelineFeed }
  /**
   * Rumours that every node is to hear, and maps and sets that nodes share without anybody who coordinates them.
   *
   * @example
   * await node.gossip.spread('config.changed', { limit: 40 })
   * node.gossip.map('flags').set('dark-mode', true)
   */
  readonly gossip: Gossip
  /** Keys of this node's agents, and what was revoked. */
  readonly keys: AgentKeys
  /** What was accepted and given up. */
  readonly deadLetters: DeadLetters
  /** Who may do what here. */
  readonly authority: RulesInForce
  /** Token buckets, this node's own and those that it shares. */
  readonly rateLimits: RateLimits
  /** Who may connect with this node; undefined in a simulated mesh. */
  readonly gate: Gate
  /** Which connections this node keeps, and how broadcasts spread. */
  readonly overlay: Overlay
  /**
   * Takes part in a group of hosts that agree (Raft): as a member where `voters` or `learners` name this node, else as a client. Each
   * host makes the same call; the same name again gives the same group. `voters` counts at the first start only. Rejects with
   * `ERR_CONFIG` naming the key, `ERR_VOTERS_MISMATCH` (the list is neither the first one nor what `changeVoters` made of it), `ERR_CORRUPT`
   * (something is missing on the disk that the others rely on), `ERR_STORAGE`, `ERR_STOPPED`.
   *
   * @example
   * const config = await node.consensus('config', { voters: [a, b, c] })
   * await config.propose('limits.max', 40)
   * await config.read('limits.max') // 40, on whichever host
   */
  readonly consensus: OpenConsensus
  /** The groups that this node has opened, by their names. */
  consensusGroups(): ConsensusGroup[]
  /** At which host agents are that registered with `placed`, and how they move. */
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
   * Leaves the mesh. Bounded by `timeout` in any state; never ends the process. Safe to call twice. Rejects with `ERR_CONFIG`.
   *
   * @example
   * await node.stop({ drain: true, timeout: 5_000 })
   */
  stop(options?: StopOptions): Promise<void>
}
