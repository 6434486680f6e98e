/** Reads a consumer's position from the table. A subscription keeps it in an entry, which any client may have written. */

import { ByteReader } from '../../../../protocols/envelope/bytes/bytes.ts'
import { MAX_CONSUMERS, REPLICATED_LOG } from '../../../../protocols/replicated-topics/constants.ts'
import { digestOf } from '../../../delivery/sender/ids/digest.ts'
import { type Consumer, finishedOf } from '../core/topic-table.ts'
import { cursorKey } from '../cursors.ts'

export const TABLE_FULL: string = `The control plane already keeps ${MAX_CONSUMERS} subscriptions and queue groups. Find unused ones with "phoenix positions list", and remove them with "phoenix positions delete".`

/** The entry in which the leader notes that a subscription's holder is alive. A crash leaves `changedAt` as it is. */
export const USED_KEY = 'used'

export function lastUseOf(consumer: Consumer): number {
  return Math.max(consumer.changedAt, numberAt(consumer, USED_KEY) ?? 0)
}

/** The entry of a queue group with the `Cursor.since` of its start. */
export const SINCE_KEY = 'since'

export function sinceOf(consumer: Consumer): number {
  return numberAt(consumer, SINCE_KEY) ?? 0
}

/** Empty for a queue group. */
export function agentOf({ key, queue }: Consumer): string {
  return queue === '' ? (JSON.parse(key) as string[])[1]! : ''
}

/** Marks the dead letters that are stored again for a consumer. A subscription's own names could exceed a span's key. */
export function replayNameOf({ key, queue }: Pick<Consumer, 'key' | 'queue'>): string {
  return queue || digestOf(key).toString('base64')
}

/** The sequence number up to which the consumer needs no publication. */
export function positionOf(consumer: Consumer): number {
  if (consumer.queue !== '') return finishedOf(consumer)
  return numberAt(consumer, cursorKey(agentOf(consumer), consumer.name, REPLICATED_LOG)) ?? consumer.start
}

/** The number that the entry begins with, if any. */
function numberAt({ entries }: Consumer, key: string): number | undefined {
  const value = entries.get(key)
  try {
    return value && new ByteReader(value).number()
  } catch {
    return undefined
  }
}
