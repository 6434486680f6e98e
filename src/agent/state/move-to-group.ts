/** Moves an agent's local state into its consensus group, when the agent has become coordinated or placed. */

import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { Store } from '../../storage/types.ts'
import { statePrefixOf } from './state.ts'
import type { ReplicatedStateBackend } from './state-backend.ts'

/** Followed by the agent's name. The key has an empty value, and tells a rolled-back program that its state has moved. */
const MOVED_PREFIX = 'state-moved/'

/**
 * One conditional write moves all keys, so a failure leaves the state whole in one place. If the group has
 * state of the agent already, the local keys stay where they are. Resolves with whether the group has state.
 */
export async function moveToGroup(agent: string, store: Store, group: ReplicatedStateBackend): Promise<boolean> {
  const prefix = statePrefixOf(agent)
  if ((await group.read(prefix)).version !== 0) return true
  const entries = await Array.fromAsync(store.entries(prefix), ([key, value]) => ({ key, value }))
  if (entries.every(({ key }) => key === prefix)) return false
  try {
    await group.store(new Map([[prefix, 0]]), entries, undefined)
  } catch (error) {
    const code = propertyOf(error, 'code')
    if (code === 'ERR_CONFLICT') return true
    if (code !== 'ERR_MESSAGE_TOO_LARGE') throw error
    const message = `The local state of agent "${agent}" is too large to move to its group in one commit. Register the agent without coordinated or placed, and delete keys.`
    throw new MeshError(code, message, { cause: error, details: { agent } })
  }
  const deletions = entries.map(({ key }) => ({ key, value: undefined }))
  await store.write([...deletions, { key: MOVED_PREFIX + agent, value: new Uint8Array(0) }])
  return true
}

export function hasMoved(agent: string, store: Pick<Store, 'version'>): boolean {
  return store.version(MOVED_PREFIX + agent) !== 0
}

export function movedError(agent: string): MeshError {
  const message =
    `Agent "${agent}" cannot use local state, because its state has moved to a consensus group. ` +
    'Register it with coordinated: true to use that state, or with coordinated: false to go on without it.'
  return new MeshError('ERR_CONFIG', message, { details: { key: 'coordinated', agent } })
}
