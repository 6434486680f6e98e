/** Moves an agent's local state into its consensus group, when the agent has become coordinated or placed. */

import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { Store } from '../../storage/types.ts'
import { statePrefixOf } from './state.ts'
import type { ReplicatedStateBackend } from './state-backend.ts'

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
  await store.write(entries.map(({ key }) => ({ key, value: undefined })))
  return true
}
