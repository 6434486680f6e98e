/** Stands in for the leader's message when a gateway takes over a portable run. */

import { decodeAttributes } from '../../../protocols/envelope/header/attributes.ts'
import { isoTime } from '../../../protocols/envelope/message/iso-time.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { MovedRun } from '../../../protocols/replicated-jobs/messages.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'

const ignore = (): void => {}

/** The message has no data, which the outside worker has already, and no sender waits for its answer. */
export function resumedMessage(
  target: string,
  id: string,
  { attributes, time, attempt, deadline, wakes, redoneAt, retryAt }: MovedRun
): Inbound {
  const set = decodeAttributes(attributes)
  const { job, timeout } = set.guarantee!
  // The ttl of any job other than a turn bounds only its start.
  const qos = job!.turn ? { deadline } : undefined
  const message = {
    ...set,
    id,
    time: isoTime(time),
    source: job!.source,
    qos,
    ...((wakes ?? redoneAt ?? retryAt) !== undefined && { extra: { wakes, redoneAt, retryAt } })
  } as Message
  const answers = { detach: ignore, release: ignore, done: ignore, again: ignore, refuse: ignore, pause: ignore }
  const delivery = { instance: undefined, position: undefined, peer: '', bytes: 0, bounded: true, orphaned: false }
  return { message, target, attempt, timeout, ...delivery, ...answers }
}
