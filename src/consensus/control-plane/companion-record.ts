/** The stored record of a node that holds a companion group or has offered to. */

import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { Change } from '../../base/core/change.ts'
import type { Store } from '../../storage/types.ts'

const PREFIX = 'companions/'

/** `voters` is the list that the replica is opened with on every start. It is empty until the first open. */
export function companionRecord(name: string, voters: readonly string[]): Change {
  return { key: PREFIX + name, value: pack(voters) }
}

export async function readCompanionRecord(store: Store, name: string): Promise<readonly string[] | undefined> {
  const value = await store.get(PREFIX + name)
  return value === undefined ? undefined : (unpack(value) as string[])
}

export async function* companionRecords(store: Store): AsyncIterable<[name: string, voters: readonly string[]]> {
  for await (const [key, value] of store.entries(PREFIX)) yield [key.slice(PREFIX.length), unpack(value) as string[]]
}
