/** Moves a portable run to the gateway that its outside worker has reached. */

import { encodeAttributes } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type { CallOf, Part, TakeoverReply, UpdateOf } from '../../../protocols/replicated-jobs/messages.ts'
import type { JobState } from '../replica/job-state.ts'
import type { Dispatching } from './job-dispatcher.ts'

/** Bounds the parts that the new holder gets. */
const MAX_PARTS = 16_384
const MAX_PART_BYTES = 4 * 2 ** 20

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
    // From now on only the new holder counts the attempt's calls.
    proposer.add({ kind: 'counted', agent, id, sequence: send.sequence, attempt, worker: peer, ...NO_VALUE })
    const run = { time, attempt, attributes: encodeAttributes(template.attributes), lease: send.portable![1] }
    dispatcher.record(send, 'running')
    const { wakes, redoneAt, retryAt } = send
    return { holder: peer, run: { ...run, deadline: draft!.extra?.deadline, nextPart: 0, wakes, redoneAt, retryAt } }
  })
  await proposer.committed
  if (reply?.run === undefined) return reply
  await roster.enlist(agent, peer)
  // The former holder's last parts have been committed by now.
  const progress = table.progress.get(row)
  const nextPart = progress?.attempt === reply.run.attempt ? progress.next : 0
  const parts = await latestParts(state, row, nextPart)
  const usesSteps =
    table.steps.has(row) || table.usage.estimates.has(row) || parts.some(({ step }) => step !== undefined)
  return { ...reply, run: { ...reply.run, nextPart, parts: usesSteps ? parts : undefined } }
}

/** The new holder stores the parts of an unfinished step with its outcome. It needs only the labels of the others. */
async function latestParts({ table, pages }: JobState, row: number, count: number): Promise<Part[]> {
  const places = count === 0 ? [] : table.progress.get(row)!.parts.slice(-3 * Math.min(count, MAX_PARTS))
  const parts: Part[] = []
  for (let at = places.length - 3, bytes = 0; at >= 0 && bytes < MAX_PART_BYTES; at -= 3) {
    const page = await pages.read(places[at]!).catch(() => undefined)
    if (page === undefined) break
    const { code, data, facts: { step, repeated } = {} } = page.items[places[at + 1]!] as UpdateOf<'progress'>
    bytes += places[at + 2]!
    parts.push({ ...(step === undefined ? NO_VALUE : { code, data }), step, repeated })
  }
  return parts.reverse()
}
