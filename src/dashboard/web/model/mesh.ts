import type { AgentView, LinkView, MeshSnapshot, NodeState, NodeView, TopicView } from '../../../monitoring/types.ts'
import { sum } from './format.ts'

export type Tone = 'good' | 'warn' | 'bad' | 'neutral'

export interface Status {
  label: string
  tone: Tone
  /** What the state means, as the rest of a sentence that starts with the node's name. */
  meaning: string
}

/** CLI commands, including the dashboard itself, join with these names. They are not part of the user's system. */
const COMMAND_NODE = 'phoenix-command'
const COMMAND_AGENT = 'phoenix.command'

const STATES: Record<NodeState | 'starting' | 'overloaded' | 'draining' | 'reconnecting', Status> = {
  up: { label: 'Up', tone: 'good', meaning: 'is up' },
  connecting: { label: 'Connecting', tone: 'neutral', meaning: 'has not reported yet' },
  starting: { label: 'Starting', tone: 'neutral', meaning: 'is starting' },
  draining: { label: 'Draining', tone: 'neutral', meaning: 'is finishing its jobs before it stops' },
  left: { label: 'Left', tone: 'neutral', meaning: 'stopped gracefully' },
  forbidden: { label: 'No access', tone: 'warn', meaning: 'does not grant this node the admin permission' },
  overloaded: { label: 'Overloaded', tone: 'warn', meaning: 'is overloaded and sheds work' },
  silent: { label: 'Silent', tone: 'warn', meaning: 'has stopped reporting' },
  suspect: { label: 'Suspect', tone: 'warn', meaning: 'does not answer probes' },
  reconnecting: {
    label: 'Reconnecting',
    tone: 'warn',
    meaning: 'is unreachable, and its calls wait for it to reconnect'
  },
  failed: { label: 'Failed', tone: 'bad', meaning: 'has failed' }
}

export function statusOf({ state, health, reconnecting }: NodeView): Status {
  if (reconnecting) return STATES.reconnecting
  return STATES[state === 'up' && health !== undefined && health.status !== 'ready' ? health.status : state]
}

/** The node's report, unless it is outdated. */
export function healthOf({ state, health }: NodeView): NodeView['health'] {
  return state === 'up' ? health : undefined
}

export function placeOf({ region, zone }: NodeView): string {
  return [region, zone].filter(Boolean).join(' / ')
}

/** A snapshot with indexes, and without the temporary nodes and agents of CLI commands. */
export class Mesh {
  readonly snapshot: MeshSnapshot
  readonly nodes: NodeView[]
  readonly agents: AgentView[]
  readonly links: LinkView[]
  readonly events: MeshSnapshot['events']
  readonly topics: TopicView[]
  readonly deadLetters: number
  readonly #nodes: Map<string, NodeView>
  readonly #agentsByPeer = new Map<string, string[]>()
  #subscriptions: Map<string, TopicView['subscribers']> | undefined

  /** `previous` tells which agents ran on the nodes that have since failed. */
  constructor(snapshot: MeshSnapshot, previous?: Mesh) {
    this.snapshot = snapshot
    this.nodes = snapshot.nodes.filter(({ name }) => name !== COMMAND_NODE)
    this.#nodes = new Map(this.nodes.map((node) => [node.peer, node]))
    this.agents = snapshot.agents.filter(({ name }) => name !== COMMAND_AGENT)
    this.links = snapshot.links.filter(({ from, to }) => this.#nodes.has(from) && this.#nodes.has(to))
    this.events = snapshot.events.filter((event) => !('name' in event) || event.name !== COMMAND_NODE)
    this.topics = snapshot.topics
      .map((topic) => ({ ...topic, subscribers: topic.subscribers.filter((each) => !this.#isTail(each)) }))
      .filter(({ subscribers }) => subscribers.length > 0)
    this.deadLetters = sum(snapshot.nodes, (node) => healthOf(node)?.deadLetters)
    for (const agent of this.agents) {
      for (const { peer } of agent.hosts) this.#agentsByPeer.set(peer, [...this.agentsOn(peer), agent.name])
    }
    for (const { peer, state } of this.nodes) {
      if (state === 'failed' && previous !== undefined) this.#agentsByPeer.set(peer, previous.agentsOn(peer))
    }
  }

  node(peer: string | undefined): NodeView | undefined {
    return peer === undefined ? undefined : this.#nodes.get(peer)
  }

  nameOf(peer: string): string {
    return this.node(peer)?.name || (peer === this.snapshot.observer ? 'dashboard' : `…${peer.slice(-8)}`)
  }

  /** The names of the agents on a node. For a failed node, those that it hosted last. */
  agentsOn(peer: string): string[] {
    return this.#agentsByPeer.get(peer) ?? []
  }

  subscriptionsOf(agent: string): TopicView['subscribers'] {
    this.#subscriptions ??= Map.groupBy(
      this.topics.flatMap(({ subscribers }) => subscribers),
      ({ agent }) => agent
    )
    return this.#subscriptions.get(agent) ?? []
  }

  linksOf(peer: string): LinkView[] {
    return this.links.filter(({ from, to }) => from === peer || to === peer)
  }

  /** Whether the subscriber is the dashboard's own tail, or that of a command that was killed. */
  #isTail({ agent, peer, down }: TopicView['subscribers'][number]): boolean {
    return agent === COMMAND_AGENT && (peer === this.snapshot.observer || down === true)
  }
}
