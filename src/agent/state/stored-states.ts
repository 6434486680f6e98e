/** Announces the agents whose local state this node has, and finds the other nodes that have an agent's state. */

import { MeshError } from '../../../protocols/errors.ts'
import {
  AGENT_STATE_PREFIX,
  type CopyHolder,
  MAX_STORED_STATES,
  SHARED_STATE_PREFIX
} from '../../../protocols/overlay/stored-copies.ts'
import { fingerprint } from '../../base/core/fingerprint.ts'
import type { Directory } from '../../directory/types.ts'
import type { StoredCopies } from '../../membership/stored-copies.ts'
import type { Membership, Pinning } from '../../membership/types.ts'
import type { Store } from '../../storage/types.ts'
import { agentOfKey, STATE_PREFIX, statePrefixOf } from './state.ts'

type Guard = () => MeshError | undefined

export interface StoredStatesComponents {
  readonly self: string
  readonly membership: Pick<Membership & Pinning, 'version' | 'crowded'>
  readonly directory: Pick<Directory, 'provide' | 'withdraw' | 'find' | 'forget'>
  readonly store: () => Pick<Store, 'id' | 'durable' | 'full' | 'keys' | 'version' | 'writeLater'>
  readonly copies: Pick<
    StoredCopies,
    'hold' | 'holdAt' | 'announceStateWriter' | 'release' | 'holderOf' | 'formerCopy' | 'revision'
  >
}

/**
 * State is announced from its first commit, whether or not its agent is open. Finding the agents that have no keys left
 * takes a scan of the store, so their announcements end only at a `review`.
 */
export class StoredStates {
  /** The version of this node's membership entries that has the latest announcement. */
  version: number | undefined
  readonly #components: StoredStatesComponents
  readonly #announced = new Set<string>()
  readonly #shared = new Set<string>()
  /** State in memory ends with a draining node, so it must not hold up a successor. */
  #isEnding = false

  constructor(components: StoredStatesComponents) {
    this.#components = components
  }

  has(agent: string): boolean {
    return this.#announced.has(agent)
  }

  get #writer(): number {
    return fingerprint(`${this.#components.self} ${this.#components.store().id}`)
  }

  announce(agent: string): void {
    if (this.#isEnding || this.#announced.has(agent) || this.#announced.size >= MAX_STORED_STATES) return
    const { store, copies, membership, directory } = this.#components
    this.#announced.add(agent)
    // This store is the only writer of its copy, so no other copy covers it.
    const summary = { floor: 0, size: 1, heads: [[this.#writer, 1]] } as const
    if (store().durable) copies.holdAt(AGENT_STATE_PREFIX + agent, summary)
    else copies.hold(AGENT_STATE_PREFIX + agent, 1)
    if (store().durable) directory.provide(directoryKeyOf(agent))
    this.version = membership.version
  }

  /** Notes in the store and in the view that the agent's state is in a group, for a later program that lacks the option. */
  share(agent: string): void {
    const { store, copies, membership } = this.#components
    const key = SHARED_STATE_PREFIX + agent
    // On a full disk, a failing write would take the other writes of its group with it.
    if (store().version(key) === 0 && !store().full) store().writeLater([{ key, value: new Uint8Array(0) }])
    if (this.#shared.has(agent) || this.#shared.size >= MAX_STORED_STATES) return
    this.#shared.add(agent)
    copies.hold(key)
    this.version = membership.version
  }

  /** Announces exactly the agents that have keys. */
  review(): void {
    const { store, copies, membership, directory } = this.#components
    const keys = this.#isEnding ? [] : store().keys(STATE_PREFIX)
    const agents = new Set(keys.flatMap((key) => agentOfKey(key) ?? []))
    for (const agent of this.#announced) {
      if (agents.has(agent)) continue
      this.#announced.delete(agent)
      copies.release(AGENT_STATE_PREFIX + agent)
      directory.withdraw(directoryKeyOf(agent))
      this.version = membership.version
    }
    for (const agent of agents) this.announce(agent)
    // Crowded views may still have records of state that this folder has deleted, and the announcement ends them.
    // An agent's marker key outlives its state, so `keys` is empty only if the folder has never had any.
    if (keys.length > 0 && store().durable) copies.announceStateWriter(this.#writer)
  }

  beginDrain(): void {
    this.#isEnding = !this.#components.store().durable
    if (this.#isEnding) this.review()
  }

  /**
   * Returns a function that gives an error while an agent with local state has state anywhere else. A crowded view cannot
   * rule that out, so its node only goes on with state that it has. No other node can have started a second copy since.
   */
  guardLocal(agent: string): Guard {
    const { store, copies, membership } = this.#components
    const shared = SHARED_STATE_PREFIX + agent
    const hasState = (): boolean => this.has(agent) || (this.#isEnding && store().version(statePrefixOf(agent)) !== 0)
    const known = this.#cached(() => {
      const holder = this.#holderOf(agent)
      if (holder !== undefined) return stateElsewhere(agent, holder)
      const isShared = store().version(shared) !== 0 || (copies.holderOf(shared) ?? copies.formerCopy(shared))
      return isShared ? stateInGroup(agent) : undefined
    })
    return () => known() ?? (membership.crowded && !hasState() ? stateUnknown(agent) : undefined)
  }

  /** The same for a coordinated agent. State in another node's memory cannot move to the group, and that node's stop reports its loss. */
  guardShared(agent: string): Guard {
    return this.#cached(() => {
      const holder = this.#holderOf(agent)
      return holder?.summary && stateElsewhere(agent, holder)
    })
  }

  /** Rejects if the directory lists another node, running or not, that stores local state of a coordinated agent. */
  async checkBeyondView(agent: string): Promise<void> {
    const { directory } = this.#components
    const key = directoryKeyOf(agent)
    const absent: string[] = []
    directory.forget(key)
    const [peer = absent[0]] = await Array.fromAsync(directory.find(key, { unreachable: (one) => absent.push(one) }))
    if (peer === undefined) return
    const message =
      `Agent "${agent}" cannot start without state, because node ${peer} has had local state of it within the last hour. ` +
      'Start it on that node first, where coordinated: true moves the state to the control plane.'
    throw new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent, peer } })
  }

  /**
   * The holder may be an earlier folder with this node's identity. A record of this very folder does not count, because a
   * crash can undo the first commit after its announcement.
   */
  #holderOf(agent: string): CopyHolder | undefined {
    const { store, copies } = this.#components
    const item = AGENT_STATE_PREFIX + agent
    const former = store().version(statePrefixOf(agent)) === 0 ? copies.formerCopy(item) : undefined
    return copies.holderOf(item) ?? (former?.summary?.heads[0]?.[0] === this.#writer ? undefined : former)
  }

  /** A search visits every member, so one that has found nothing is repeated only after a change. */
  #cached(search: Guard): Guard {
    const { copies } = this.#components
    let clearAt: number | undefined
    return () => {
      const error = clearAt === copies.revision ? undefined : search()
      if (error === undefined) clearAt = copies.revision
      return error
    }
  }
}

/** No agent can have this name. */
function directoryKeyOf(agent: string): string {
  return `\0${AGENT_STATE_PREFIX}${fingerprint(agent)}`
}

function stateUnknown(agent: string): MeshError {
  const message =
    `Agent "${agent}" cannot start local state on this node, because the mesh has outgrown limits.members, and a node outside the view may have its state. ` +
    'Register it with coordinated: true to share the state, or with coordinated: false for one copy per node.'
  return new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent } })
}

function stateInGroup(agent: string): MeshError {
  const message =
    `Agent "${agent}" cannot use local state, because it has state in a consensus group. ` +
    'Register it with coordinated: true to use that state, or with coordinated: false to go on without it.'
  return new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent } })
}

function stateElsewhere(agent: string, { name, peer, summary }: CopyHolder): MeshError {
  const [place, remedy] =
    summary === undefined
      ? ['the memory', 'Run the agent on that node.']
      : [
          'a data folder',
          'Start the agent with that dataDir, where coordinated: true would move the state to the control plane.'
        ]
  const message =
    `Agent "${agent}" cannot use state on this node, because it has local state in ${place} of node "${name}" (${peer}). ` +
    `${remedy} To go on without that state, register the agent with coordinated: false.`
  return new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent, peer } })
}
