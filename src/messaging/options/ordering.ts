/** Resolves a message's ordering from its options and type. */

import type { Characteristics, Ordering } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import type { MessageOptions, SendOptions } from '../types.ts'
import type { Guarantee } from './guarantee.ts'

/** `group` is the consensus group that assigns a total order. */
export interface Order {
  readonly ordering: Ordering
  readonly group: string | undefined
}

/**
 * Returns the name of the given consensus group, or else of the default one, if any. `isRequested` is false if the
 * message's type only implies total order. Throws `ERR_CONFIG`.
 */
export type GroupFor = (group: MessageOptions['group'], isRequested: boolean) => string | undefined

export const NO_GROUP: GroupFor = () => undefined

/**
 * An explicit `ordering` wins. Otherwise the type's ordering applies, except in these cases:
 * - The priority differs from the type's, so the message is meant to overtake or be overtaken.
 * - The message is real-time and at-most-once. Keeping order would drop every late datagram.
 * - The type implies total order, but the message is at-most-once or no group is configured.
 *
 * Throws `ERR_NO_CONSENSUS` if total order is requested without a group, or `ERR_CONFIG`.
 */
export function orderingOf(
  { ordering, priority, group, delivery, latency }: OrderOptions,
  implied: Readonly<Characteristics>,
  groupFor: GroupFor
): Order {
  const asked = ordering ?? implied.ordering
  if (asked !== 'none' && asked !== 'causal' && asked !== 'total') {
    throw invalidOption('ordering', `'none', 'causal' or 'total'`)
  }
  if (group !== undefined && asked !== 'total') {
    const why =
      delivery === 'exactly-once' ? '. For coordinated delivery, set the group when registering the receiver' : ''
    throw invalidOption('group', `omitted unless ordering is 'total'${why}`)
  }
  const isRealtime = latency === 'realtime' && delivery === 'at-most-once'
  const usual = !isRealtime && (priority === undefined || priority === implied.priority)
  if (ordering === undefined && !usual && group === undefined) return NO_ORDER
  if (asked !== 'total') return { ordering: asked, group: undefined }
  const forced = ordering === 'total' || group !== undefined
  const name = groupFor(group, forced)
  if (forced && delivery === 'at-most-once') {
    throw invalidOption(
      'delivery',
      "stronger than at-most-once with ordering 'total', because a lost message would leave a gap"
    )
  }
  if (forced && name === undefined) {
    throw new MeshError(
      'ERR_NO_CONSENSUS',
      'Total order needs a consensus group. Pass "group" or configure "controlPlane".'
    )
  }
  return name === undefined || delivery === 'at-most-once' ? NO_ORDER : { ordering: 'total', group: name }
}

type OrderOptions = Pick<SendOptions, 'ordering' | 'priority' | 'group' | 'delivery' | 'latency'>

const NO_ORDER: Order = { ordering: 'none', group: undefined }

/** Total order requires duplicate detection, because a duplicate would arrive out of order. Throws `ERR_CONFIG`. */
export function orderedGuarantee(guarantee: Guarantee, options: SendOptions): Guarantee {
  const detected = options.duplicateDetection ?? options.guarantee?.duplicateDetection ?? true
  if (!guarantee.acknowledged || !detected) {
    const key = guarantee.acknowledged ? 'duplicateDetection' : 'acknowledgmentRequired'
    throw invalidOption(key, "true with ordering 'total', because later messages wait for this one")
  }
  return { ...guarantee, numbered: true }
}
