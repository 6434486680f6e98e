/** Moves a portable run to the gateway that its outside worker has reached. */

import { encodeAttributes } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { CallOf, TakeoverReply } from '../../../protocols/replicated-jobs/messages.ts'
import type { Dispatching } from './job-dispatcher.ts'

/** Invariant: the attempt stays the same, and only its holder changes. Resolves with undefined if it is over. */
export async function takeOver(
  { state, proposer, access, dispatcher, roster, confirm }: Dispatching,
  peer: string,
  { agent, id, key, from }: CallOf<'takeover'>
): Promise<TakeoverReply | undefined> {
  if (!access.mayHost(peer, agent)) throw new MeshError('ERR_FORBIDDEN', `${peer} may not host agent "${agent}".`)
  await confirm()
  const { table } = state
  const row = table.find(agent, id)
  if (!table.isQueued(row)) return undefined
  const reply = await state.read(row, (stored): TakeoverReply | undefined => {
    const known = dispatcher.get(row) ?? dispatcher.create(row, stored)
    if (!table.isQueued(row) || known.gone || known.aborting || known.portable?.[0] !== key) return undefined
    if (known.worker !== from) return { holder: known.worker }
    const send = dispatcher.adopt(known, peer, known.attempts)
    const { time, attempts: attempt, template, draft } = send
    const run = { time, attempt, attributes: encodeAttributes(template.attributes), lease: send.portable![1] }
    dispatcher.record(send, 'running')
    return { holder: peer, run: { ...run, deadline: draft!.extra?.deadline, nextPart: 0 } }
  })
  await proposer.committed
  if (reply?.run === undefined) return reply
  await roster.enlist(agent, peer)
  // The former holder's last parts have been committed by now.
  const parts = table.progress.get(row)
  return { ...reply, run: { ...reply.run, nextPart: parts?.attempt === reply.run.attempt ? parts.next : 0 } }
}
