/** Guards the agents whose state is local to this node although another node hosts them too, or stores their state. */

import { MeshError } from '../../../protocols/errors.ts'
import { AGENT_STATE_PREFIX, type CopyHolder, MAX_STORED_STATES } from '../../../protocols/overlay/stored-copies.ts'
import { fingerprint } from '../../base/core/fingerprint.ts'
import type { StoredCopies } from '../../membership/stored-copies.ts'
import type { Membership } from '../../membership/types.ts'
import type { AbsentHosts } from '../../routing/absent-hosts.ts'
import type { Router } from '../../routing/core/router.ts'
import { ANY_INSTANCE } from '../../routing/core/target-group.ts'
import type { Store } from '../../storage/types.ts'
import { type AgentStateStore, STATE_PREFIX } from '../state/state.ts'
import type { LocalStateBackend } from '../state/state-backend.ts'

export interface LocalStateMonitorComponents {
  readonly self: string
  readonly store: () => Pick<Store, 'durable' | 'keys'>
  readonly membership: Pick<Membership, 'members' | 'isJoined'>
  readonly router: Pick<Router, 'group'>
  readonly absent: Pick<AbsentHosts, 'isEmpty' | 'lost'>
  readonly copies: Pick<StoredCopies, 'holdAt' | 'holderOf' | 'revision'>
}

/**
 * While an agent has another host, its handlers cannot use local state, unless it has asked for a copy on each node
 * with `coordinated: false`. The same holds while another node, running or absent, stores state of the agent.
 * The monitor also tracks which agents use local state, because their jobs stay with their keys.
 */
export class LocalStateMonitor {
  readonly #components: LocalStateMonitorComponents
  /** The open agents that are neither coordinated nor placed. */
  readonly #agents = new Map<string, { instances: number; usesState: boolean }>()
  /** The key prefixes of the agents, open or closed, that may have state and have not asked for a copy on each node. */
  readonly #onlyCopies = new Set<string>()
  /** The agents whose stored state this node has announced. The state outlasts the agent, and so does the announcement. */
  readonly #announced = new Set<string>()
  /** A draining node is no host, so its last handlers may commit although its successor has started. */
  isDraining = false

  constructor(components: LocalStateMonitorComponents) {
    this.#components = components
  }

  /** Watches the state of one instance. Returns the function to call when the instance closes. */
  watch(name: string, state: AgentStateStore, isPerNode: boolean): () => void {
    const { stateBackend } = state
    if (!stateBackend.ordered) return () => {}
    const agent = this.#agents.get(name) ?? { instances: 0, usesState: false }
    this.#agents.set(name, agent)
    agent.instances++
    const used = (): void => {
      state.onUse = undefined
      agent.usesState = true
      if (!isPerNode) this.#onlyCopies.add(state.prefix)
    }
    state.onUse = used
    if (!isPerNode) this.#guard(name, state, stateBackend)
    // The marker outlives the last key. An unreadable store is reported where the agent reads it.
    if (stateBackend.version(state.prefix) !== 0) {
      const keys = state.keys(stateBackend)
      const first = keys.next().finally(() => keys.return(undefined))
      first.then(({ done }) => done || used()).catch(() => {})
    }
    return () => {
      state.splitError = undefined
      if (--agent.instances > 0) return
      this.#agents.delete(name)
      if (stateBackend.version(state.prefix) === 0) this.#onlyCopies.delete(state.prefix)
    }
  }

  #guard(name: string, state: AgentStateStore, backend: LocalStateBackend): void {
    const { self, copies, store } = this.#components
    const item = AGENT_STATE_PREFIX + name
    const announce = (): void => {
      if (!store().durable || this.#announced.has(name) || this.#announced.size >= MAX_STORED_STATES) return
      this.#announced.add(name)
      // This node is the only writer of its copy, so no other copy covers it.
      copies.holdAt(item, { floor: 0, size: 1, heads: [[fingerprint(self), 1]] })
    }
    if (backend.version(state.prefix) !== 0) announce()
    state.onMarked = announce
    state.splitError = () => this.#splitError(name)
    // The search for a holder visits every member, so it is repeated only after a change.
    let clearAt: number | undefined
    state.otherCopyError = () => {
      if (clearAt === copies.revision) return undefined
      const holder = copies.holderOf(item)
      if (holder !== undefined) return otherCopy(name, holder)
      clearAt = copies.revision
      return undefined
    }
  }

  usesState(name: string): boolean {
    return this.#agents.get(name)?.usesState === true
  }

  /** The number of keys that a stop would take from a mesh that goes on. */
  get abandoned(): number {
    const { store, membership, absent } = this.#components
    const isLast = membership.isJoined && absent.isEmpty && Iterator.from(membership.members()).next().done
    if (this.#onlyCopies.size === 0 || store().durable || isLast) return 0
    const prefixOf = (key: string): string => key.slice(0, key.indexOf('/', STATE_PREFIX.length) + 1)
    return store()
      .keys(STATE_PREFIX)
      .filter((key) => this.#onlyCopies.has(prefixOf(key)) && key !== prefixOf(key)).length
  }

  #splitError(agent: string): MeshError | undefined {
    const peer = this.#otherHost(agent)
    if (peer === undefined) return undefined
    const message =
      `Agent "${agent}" cannot use state that is local to its node, because ${peer} hosts it too. ` +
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

function otherCopy(agent: string, { name, peer }: CopyHolder): MeshError {
  const message =
    `Agent "${agent}" cannot use local state on this node, because it has state in the data folder of node "${name}" (${peer}). ` +
    'Keep the agent on one dataDir. To go on without that state, register it with coordinated: true to share new state among its hosts, ' +
    'or with coordinated: false for one copy per node.'
  return new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent, peer } })
}
