/** The leader's side of the calls that store notifications and read them. */

import { ByteReader } from '../../../protocols/envelope/bytes/bytes.ts'
import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { checkPayload } from '../../../protocols/envelope/header/read-data.ts'
import { MeshError } from '../../../protocols/errors.ts'
import {
  MAX_NOTIFICATION_BYTES,
  MAX_UNREAD,
  RECORD_OVERHEAD,
  UpdateResult
} from '../../../protocols/replicated-jobs/constants.ts'
import { readValue } from '../../../protocols/replicated-jobs/fields.ts'
import type { CallOf, InboxReply, StoredNotification, UpdateOf } from '../../../protocols/replicated-jobs/messages.ts'
import { formatSize } from '../../base/units.ts'
import { keyFingerprint } from '../core/id-index.ts'
import { NONE } from '../core/rows.ts'
import { describeJob } from '../records.ts'
import type { NotifyStatus } from '../types.ts'
import type { Serving } from './queries.ts'
import { checkAttempt } from './step-reader.ts'

const REPLY_BYTES = 1_048_576

/** A refusal is an answer, because a client repeats a call that has failed with `ERR_QUEUE_FULL`. */
export type NotifyReply =
  | { readonly status: NotifyStatus | 'unknown' }
  | { readonly status: 'full'; readonly why: string }

export async function notify(
  parts: Serving,
  peer: string,
  call: CallOf<'notify'>,
  body: Uint8Array
): Promise<NotifyReply> {
  const { state, access, proposer, queries, decoding, confirm } = parts
  const { agent, id, name, key, nonce } = call
  const { table } = state
  const input = new ByteReader(body)
  const { code, data } = readValue(input)
  input.end()
  if (data.length > MAX_NOTIFICATION_BYTES)
    throw new MeshError('ERR_MESSAGE_TOO_LARGE', `A notification may have ${formatSize(MAX_NOTIFICATION_BYTES)}.`)
  if (code > DataCode.bytes) checkPayload(data, code, decoding)
  await confirm()
  const row = access.mayNotify(peer, call, agent) ? table.find(agent, id) : await queries.ownRow(peer, call)
  if (row === NONE) return { status: 'unknown' }
  const bytes = data.length + RECORD_OVERHEAD
  const inbox = table.inboxes.get(row)
  const full = {
    status: 'full',
    why: `${describeJob(call)} has as many unread notifications as it may: ${MAX_UNREAD.count}, or ${formatSize(MAX_UNREAD.bytes)}. Repeat this one once the job has taken some.`
  } as const
  // The table decides, but an answer that is certain now needs no commit.
  const known = inbox?.resultOf(keyFingerprint(agent, key), nonce)
  if (known !== undefined) return { status: known === UpdateResult.applied ? 'stored' : 'duplicate' }
  if (table.isDecided(row)) return { status: 'finished' }
  if (inbox?.fits(bytes) === false) return full
  if (!proposer.hasRoomForSteps(agent, bytes)) {
    const why = `The voters have no room for more notifications, and agent "${agent}" has used its share.`
    return { status: 'full', why: `${why} Raise limits.jobBacklogBytes, and check their disk space.` }
  }
  const address = { agent, id, sequence: table.rows.sequence[row]!, attempt: 0, worker: '' }
  const index = proposer.add({
    kind: 'notified',
    ...address,
    facts: { notification: [name, key, nonce] },
    code,
    data
  })
  const result = (await proposer.committed).results[index]
  if (result === UpdateResult.full) return full
  if (result !== UpdateResult.applied) return { status: result === UpdateResult.duplicate ? 'duplicate' : 'finished' }
  tellHolder(parts, row)
  if (table.isQueued(row)) parts.parked.changed(row)
  return { status: 'stored' }
}

/** If this call is lost, the reply to the worker's next report has the same news. */
function tellHolder({ state, dispatcher, channel, sending }: Serving, row: number): void {
  const send = dispatcher.get(row)
  const count = state.table.inboxes.get(row)?.count
  if (send?.holder === undefined || count === undefined) return
  const call = { op: 'notified', agent: send.template.name, id: send.id, time: send.time, count } as const
  channel.call(send.holder, call, undefined, sending.limits.deliveryTimeout).catch(() => {})
}

/** The reply covers every notification that this leader has accepted before its `time`. Throws `ERR_STORAGE`. */
export async function readInbox(parts: Serving, peer: string, call: CallOf<'inbox'>): Promise<InboxReply> {
  const { clock, state, proposer, confirm } = parts
  const time = Math.floor(clock.now())
  await Promise.all([proposer.committed, confirm()])
  const row = checkAttempt(parts, peer, call)
  const { count = 0, unread: entries = [] } = state.table.inboxes.get(row) ?? {}
  const unread: StoredNotification[] = []
  let bytes = 0
  for (const [number, [page, item, size]] of [...entries]) {
    if (number <= call.after) continue
    if (bytes >= REPLY_BYTES) return { time, count, unread, through: number - 1 }
    const command = await state.pages.read(page)
    const { code, data, facts } = command.items[item] as UpdateOf<'notified'>
    // A view would keep its page in memory.
    unread.push({ number, name: facts!.notification![0], time: command.time, code, data: new Uint8Array(data) })
    bytes += size
  }
  return { time, count, unread, through: count }
}
