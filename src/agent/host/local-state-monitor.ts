/** Guards the agents whose state is local to this node although another node hosts them too. */

import { MeshError } from '../../../protocols/errors.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import type { AbsentHosts } from '../../routing/absent-hosts.ts'
import type { Router } from '../../routing/core/router.ts'
import { ANY_INSTANCE } from '../../routing/core/target-group.ts'
import type { AgentEvent } from '../events.ts'
import type { AgentStateStore } from '../state/state.ts'

const MAX_REPORTED = 16_384

export interface LocalStateMonitorComponents {
  readonly self: string
  readonly router: Pick<Router, 'group'>
  readonly absent: Pick<AbsentHosts, 'isEmpty' | 'lost'>
  emit(event: AgentEvent): void
}

/**
 * While an agent has another host, its exactly-once commits to local state are refused. Other uses promise no single
 * copy, and raise `state-split` once. An agent with `coordinated: false` has asked for a copy on each node.
 */
export class LocalStateMonitor {
  readonly #components: LocalStateMonitorComponents
  /** The open agents that are neither coordinated nor placed. */
  readonly #agents = new Map<string, { instances: number; usesState: boolean; isPerNode: boolean }>()
  readonly #reported = new BoundedSet<string>(MAX_REPORTED)
  /** A draining node is no host, so its last handlers may commit beside its successor. */
  isDraining = false

  constructor(components: LocalStateMonitorComponents) {
    this.#components = components
  }

  /** Watches the state of one instance. Returns the function to call when the instance closes. */
  watch(name: string, state: AgentStateStore, isPerNode: boolean): () => void {
    const { stateBackend } = state
    if (!stateBackend.ordered) return () => {}
    const agent = this.#agents.get(name) ?? { instances: 0, usesState: false, isPerNode }
    this.#agents.set(name, agent)
    agent.instances++
    const used = (): void => {
      state.onUse = undefined
      agent.usesState = true
      this.check(name)
    }
    state.onUse = used
    if (!isPerNode) state.splitError = () => this.#splitError(name)
    // The marker outlives the last key. An unreadable store is reported where the agent reads it.
    if (stateBackend.version(state.prefix) !== 0) {
      const keys = state.keys(stateBackend)
      const first = keys.next().finally(() => keys.return(undefined))
      first.then(({ done }) => done || used()).catch(() => {})
    }
    return () => {
      state.splitError = undefined
      if (--agent.instances === 0) this.#agents.delete(name)
    }
  }

  usesState(name: string): boolean {
    return this.#agents.get(name)?.usesState === true
  }

  /** Call when an instance of the agent has come up on any node. */
  check(name: string): void {
    const agent = this.#agents.get(name)
    if (!agent?.usesState || agent.isPerNode || this.#reported.has(name)) return
    const peer = this.#otherHost(name)
    if (peer === undefined) return
    this.#reported.add(name)
    this.#components.emit({ kind: 'state-split', agent: name, peer })
  }

  #splitError(agent: string): MeshError | undefined {
    const peer = this.#otherHost(agent)
    if (peer === undefined) return undefined
    const message =
      `Agent "${agent}" cannot commit exactly once to state that is local to its node, because ${peer} hosts it too. ` +
      'Register it with coordinated: true on every host to share the state, or with coordinated: false for one copy per node.'
    return new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent, peer } })
  }

  /** A reconnecting host counts. A draining one has withdrawn the agent, and an instance without handlers only sends. */
  #otherHost(name: string): string | undefined {
    const { self, router, absent } = this.#components
    if (this.isDraining) return undefined
    const group = router.group(name)
    const isOnlyHere = group?.targets.size === 1 && group.targets.has(self)
    if (group !== undefined && !isOnlyHere) {
      for (const { target, instance, operations } of group.members()) {
        const { peer } = target.locality
        // A temporary route may lead to a draining node.
        if (peer !== self && instance !== ANY_INSTANCE && operations?.size !== 0) return peer
      }
    }
    return absent.isEmpty ? undefined : absent.lost(name).find(({ operations }) => operations?.size !== 0)?.peer
  }
}
