/** Reports agents whose state is local to this node although another node hosts them too. */

import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import type { AgentEvent } from '../events.ts'
import type { AgentStateStore } from '../state/state.ts'

const MAX_REPORTED = 16_384

export interface LocalStateMonitorComponents {
  readonly self: string
  instancesOf(agent: string): readonly { readonly peer: string }[]
  emit(event: AgentEvent): void
}

/** Emits `state-split` once per agent, as soon as it both uses local state and has another host. */
export class LocalStateMonitor {
  readonly #components: LocalStateMonitorComponents
  /** The open agents that are neither coordinated nor placed. */
  readonly #agents = new Map<string, { instances: number; usesState: boolean }>()
  readonly #reported = new BoundedSet<string>(MAX_REPORTED)

  constructor(components: LocalStateMonitorComponents) {
    this.#components = components
  }

  /** Watches the state of one instance. Returns the function to call when the instance closes. */
  watch(name: string, state: AgentStateStore): () => void {
    const { stateBackend } = state
    if (!stateBackend.ordered) return () => {}
    const agent = this.#agents.get(name) ?? { instances: 0, usesState: false }
    this.#agents.set(name, agent)
    agent.instances++
    const used = (): void => {
      state.onUse = undefined
      agent.usesState = true
      this.check(name)
    }
    state.onUse = used
    // The marker outlives the last key. An unreadable store is reported where the agent reads it.
    if (stateBackend.version(state.prefix) !== 0) {
      const keys = state.keys(stateBackend)
      const first = keys.next().finally(() => keys.return(undefined))
      first.then(({ done }) => done || used()).catch(() => {})
    }
    return () => {
      if (--agent.instances === 0) this.#agents.delete(name)
    }
  }

  usesState(name: string): boolean {
    return this.#agents.get(name)?.usesState === true
  }

  /** Call when an instance of the agent has come up on any node. */
  check(name: string): void {
    if (!this.usesState(name) || this.#reported.has(name)) return
    const { self, instancesOf, emit } = this.#components
    const other = instancesOf(name).find(({ peer }) => peer !== self)
    if (other === undefined) return
    this.#reported.add(name)
    emit({ kind: 'state-split', agent: name, peer: other.peer })
  }
}
