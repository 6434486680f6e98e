import type { Agent } from '../../agent/agent.ts'
import type { ForeignHosts } from '../../runtime/foreign/types.ts'
import type { Clock, Gatekeeper } from '../../runtime/ports.ts'
import type { AgentChange, NodeEventBody } from '../events.ts'
import type { Metric } from '../observability/metric.ts'
import type { AgentLocation } from '../routing/atlas.ts'

/** What a gateway knows of where a guest's messages come from. */
export interface Origin {
  /** What their sender calls their source: it stands behind the guest's own. */
  readonly source?: string | undefined
  /** Hosts that they have crossed. */
  readonly hops?: number | undefined
}

/** What a node lets a gateway do. */
export interface Inside {
  /** The node's PeerId and label. */
  readonly peer: string
  readonly name: string
  readonly clock: Clock
  /** Who may connect; undefined where nobody from outside can. */
  readonly gate: Gatekeeper | undefined
  /** For those outside that agents of this node are to reach. */
  readonly hosts: ForeignHosts
  /** For those outside that reach in: an agent that nobody finds, under the name that its owner has proved to be. */
  guest(name: string, origin?: Origin): Agent
  /** The agents that may be asked for by somebody outside: those of the mesh, none that are outside themselves. */
  agents(name?: string): Iterable<AgentLocation>
  /** Who of them comes and goes, from now on. */
  changes(signal: AbortSignal): AsyncIterable<AgentChange>
  emit(event: NodeEventBody): void
  /** Counts somebody outside who was not let in, or sent what nobody may send. */
  refused(protocol: string): void
  /** All that the node measures. */
  metrics(): Metric[]
}

/** A way out of the mesh and into it, by another protocol than the links'. */
export interface Gateway {
  /** Where those outside get in, once it has started; undefined where nobody does. */
  readonly endpoint?: string | undefined
  /** Resolves when who is outside can get in. Rejects with `ERR_LISTEN`, and the node does not start. */
  start(inside: Inside): Promise<void>
  /** Refuses new calls from outside, and resolves when those in flight are answered. The caller bounds the wait. */
  drain?(): Promise<void>
  /** Bounded by itself; safe in any state. */
  stop(): Promise<void>
}
