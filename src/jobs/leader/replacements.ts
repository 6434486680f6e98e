/** Finds out what the table cannot know about the jobs that a submission's `onKey` is about to cancel. */

import type { Batch } from '../../../protocols/replicated-jobs/messages.ts'
import { principalOf } from '../../security/authorization/inbound-authorizer.ts'
import { keyFingerprint } from '../core/id-index.ts'
import { NONE } from '../core/rows.ts'
import type { Dispatching } from './job-dispatcher.ts'
import type { JobSend } from './job-send.ts'
import { awaitRecalls } from './pause-calls.ts'

/** The keys whose unstarted jobs the batch would replace. */
export function replacedKeys({ state, access }: Dispatching, peer: string, { attributes, jobs }: Batch): number[] {
  const agent = attributes.routing!.target!
  const replacing = jobs.filter(({ id, terms }) => terms?.onKey === 'replace' && state.table.find(agent, id) === NONE)
  if (replacing.length === 0 || !access.maySubmit(peer, attributes)) return []
  return [...new Set(replacing.map(({ key = '' }) => keyFingerprint(agent, key)))]
}

/**
 * A first attempt costs no commit, so the table takes a job for unstarted until a worker has reported it. This recalls
 * such jobs, and records a start for each that does not come back. The dispatcher must be holding the keys.
 */
export async function settleStarts(parts: Dispatching, keys: readonly number[], since: number): Promise<void> {
  const { state, dispatcher } = parts
  const { table } = state
  const unstarted = (): JobSend[] =>
    keys.flatMap((key) =>
      table.rivals.rowsOf(key).flatMap((row) => (table.rivals.isReplaceable(row, since) && dispatcher.get(row)) || [])
    )
  const held = (): JobSend[] => unstarted().filter(({ holder, recorded }) => holder && recorded.kind !== 'running')
  dispatcher.gate.recall(held())
  await awaitRecalls(parts, () => held().map(({ holder }) => holder!))
  for (const send of held()) dispatcher.record(send, 'waiting')
}

/** The jobs that the batch would restart. */
export function restartedRows(parts: Dispatching, peer: string, { attributes, jobs }: Batch): number[] {
  const { clock, state, access } = parts
  const { table } = state
  const agent = attributes.routing!.target!
  const restarting = jobs.filter(({ id, terms }) => terms?.onKey === 'restart' && table.find(agent, id) === NONE)
  if (restarting.length === 0 || !access.maySubmit(peer, attributes)) return []
  const { source, type } = attributes
  const owner = access.hasRules ? access.ownerOf(principalOf({ source }, peer)) : undefined
  return restarting
    .flatMap(({ key, terms }) =>
      table.rivals.of({ key: keyFingerprint(agent, key!), type, tenant: terms!.tenant ?? '', owner })
    )
    .filter((row) => table.rivals.isReplaceable(row, clock.now(), 'restart'))
}
