/** Keeps an agent from using one of several copies of its state. */

import { MeshError } from '../../../protocols/errors.ts'
import { sleep } from '../../base/deadline.ts'
import type { Clock, Host } from '../../base/ports.ts'
import type { Directory } from '../../directory/types.ts'
import type { SharedPins } from '../../membership/shared-pins.ts'
import type { Membership } from '../../membership/types.ts'
import type { AbsentHosts } from '../../routing/absent-hosts.ts'
import type { Router } from '../../routing/core/router.ts'
import { ANY_INSTANCE } from '../../routing/core/target-group.ts'
import type { Store } from '../../storage/types.ts'
import { moveToGroup } from '../state/move-to-group.ts'
import { type AgentStateStore, agentOfKey, STATE_PREFIX } from '../state/state.ts'
import type { ReplicatedStateBackend } from '../state/state-backend.ts'
import type { StoredStates } from '../state/stored-states.ts'

const ADMISSION_POLL_MS = 100
const ADMISSION_TIMEOUT_MS = 15_000

export interface LocalStateMonitorComponents {
  readonly self: string
  readonly store: () => Store
  readonly clock: Pick<Clock, 'endOfIteration' | 'after'>
  readonly host: Pick<Host, 'isConnected'>
  readonly membership: Pick<Membership, 'member' | 'members' | 'isJoined' | 'whenJoined' | 'crowded'>
  readonly directory: Pick<Directory, 'find' | 'forget'>
  readonly pins: SharedPins
  readonly router: Pick<Router, 'group'>
  readonly absent: Pick<AbsentHosts, 'isEmpty' | 'lost'>
  readonly states: StoredStates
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
  /** The agents, open or closed, that may have state and have not asked for a copy on each node. */
  readonly #onlyCopies = new Set<string>()
  /** A draining node is no host, so its last handlers may commit although its successor has started. */
  #isDraining = false
  #isReviewDue = false

  constructor(components: LocalStateMonitorComponents) {
    this.#components = components
  }

  beginDrain(): void {
    this.#isDraining = true
    this.#components.states.beginDrain()
  }

  /**
   * Guards the state of an instance that is coordinated by `group`. If the agent may have local state anywhere, it returns a promise for the move
   * of that state, which must end before the instance opens.
   */
  share(
    name: string,
    state: AgentStateStore,
    backend: ReplicatedStateBackend,
    group: string
  ): Promise<void> | undefined {
    const { states, store, membership } = this.#components
    state.splitError = () => this.#otherGroupError(name, group)
    const used = (): void => {
      state.onUse = undefined
      states.share(name)
    }
    state.onUse = used
    const elsewhere = states.guardShared(name)
    const review = (backend: ReplicatedStateBackend): Promise<void> | undefined => {
      const isMarked = store().version(state.prefix) !== 0
      if (!isMarked && elsewhere() === undefined && !membership.crowded) return undefined
      return moveToGroup(name, store(), backend).then(async (hasState) => {
        if (hasState) used()
        state.otherCopyError = hasState ? undefined : elsewhere
        if (isMarked) states.review()
        if (!hasState && membership.crowded && elsewhere() === undefined) await states.checkBeyondView(name)
      })
    }
    // Before the join, or in a crowded view, the absence of another copy proves nothing.
    const wasJoined = membership.isJoined
    let checking: Promise<void> | undefined
    const verify = async (backend: ReplicatedStateBackend): Promise<void> => {
      if (!membership.isJoined && (await backend.read(state.prefix)).version === 0) await membership.whenJoined()
      if (!wasJoined) await review(backend)
      await (checking ??= this.#checkDistantHosts(name, group).finally(() => (checking = undefined)))
      const error = state.otherCopyError?.()
      if (error !== undefined) throw error
      state.verify = undefined
    }
    if (!wasJoined || membership.crowded) state.verify = verify
    return review(backend)
  }

  /**
   * Rejects if a host outside a crowded view keeps the agent's state in another group. The directory has the agent by now,
   * so of two hosts that start together at least one finds the other. It stops at the first host with the same group,
   * because that host has checked the earlier ones.
   */
  async #checkDistantHosts(agent: string, group: string): Promise<void> {
    const { membership, directory, pins, router } = this.#components
    if (!membership.crowded) return
    directory.forget(agent)
    for await (const peer of directory.find(agent)) {
      const owner = {}
      pins.set(owner, peer, true)
      try {
        await this.#admitted(peer)
        const error = this.#otherGroupError(agent, group)
        if (error !== undefined) throw error
        const instances = router.group(agent)?.targets.get(peer)?.members ?? []
        if (instances.some(({ coordinated }) => coordinated === group)) return
      } finally {
        pins.set(owner, peer, false)
      }
    }
  }

  /** Resolves once the view has the entries of a pinned peer, or the peer has gone. */
  async #admitted(peer: string): Promise<void> {
    const { membership, host, clock } = this.#components
    for (let waited = 0; host.isConnected(peer) && !membership.member(peer)?.version; waited += ADMISSION_POLL_MS) {
      if (waited >= ADMISSION_TIMEOUT_MS)
        throw new MeshError(
          'ERR_TIMEOUT',
          `Node ${peer} hosts the agent too, but has not entered this node's view. Retry.`
        )
      await sleep(clock, ADMISSION_POLL_MS)
    }
  }

  /** Watches the local state of one instance. Returns the function to call when the instance closes. */
  watch(name: string, state: AgentStateStore, isPerNode: boolean): () => void {
    const { states } = this.#components
    const { stateBackend } = state
    if (!stateBackend.ordered) return () => {}
    const agent = this.#agents.get(name) ?? { instances: 0, usesState: false }
    this.#agents.set(name, agent)
    agent.instances++
    const used = (): void => {
      state.onUse = undefined
      agent.usesState = true
      if (!isPerNode) this.#onlyCopies.add(name)
    }
    state.onUse = used
    state.onMarked = () => states.announce(name)
    state.splitError = isPerNode ? () => this.#otherGroupError(name, undefined) : () => this.#splitError(name)
    if (!isPerNode) state.otherCopyError = states.guardLocal(name)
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
      if (stateBackend.version(state.prefix) === 0) this.#onlyCopies.delete(name)
      if (states.has(name)) this.#reviewSoon()
    }
  }

  /** Agents that close together share one scan of the store. */
  #reviewSoon(): void {
    if (this.#isReviewDue || this.#isDraining) return
    this.#isReviewDue = true
    this.#components.clock.endOfIteration(() => {
      this.#isReviewDue = false
      this.#components.states.review()
    })
  }

  usesState(name: string): boolean {
    return this.#agents.get(name)?.usesState === true
  }

  /** The number of keys that a stop would take from a mesh that goes on. */
  get abandoned(): number {
    const { store, membership, absent } = this.#components
    const isLast = membership.isJoined && absent.isEmpty && Iterator.from(membership.members()).next().done
    if (this.#onlyCopies.size === 0 || store().durable || isLast) return 0
    const keys = store().keys(STATE_PREFIX)
    return keys.filter((key) => this.#onlyCopies.has(agentOfKey(key) ?? '')).length
  }

  #otherGroupError(agent: string, own: string | undefined): MeshError | undefined {
    const groups = this.#isDraining ? undefined : this.#components.router.group(agent)?.consensusGroups
    const other = groups?.find((group) => group !== own)
    if (other === undefined) return undefined
    const message =
      `Agent "${agent}" cannot use its state, because another of its instances keeps the state in group "${other}". ` +
      'Give every host the same coordinated or placed option.'
    return new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent, group: other } })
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
    if (this.#isDraining) return undefined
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
