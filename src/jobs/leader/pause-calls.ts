/** The leader's side of the calls that set, lift and list pauses. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_PAUSES, PauseResult } from '../../../protocols/replicated-jobs/constants.ts'
import type { Actor, Call } from '../../../protocols/replicated-jobs/messages.ts'
import type { JobEvent } from '../events.ts'
import type { JobPause } from '../types.ts'
import type { JobProposer } from './proposer.ts'
import type { Queries, QueriesComponents } from './queries.ts'
import type { WorkerRoster } from './worker-roster.ts'

/** How long a pause waits for the workers to return their jobs. It is shorter than one attempt of the call. */
const RECALL_MS = 1_500
const RECALL_POLL_MS = 20

export interface PauseCallsComponents extends QueriesComponents {
  readonly proposer: JobProposer
  readonly roster: WorkerRoster
  readonly queries: Queries
  emit(event: JobEvent): void
}

/** Resolves with whether the call has changed anything. */
export async function setPause(
  components: PauseCallsComponents,
  peer: string,
  call: Extract<Call, { op: 'pause' }>
): Promise<boolean> {
  const { state, access, proposer, dispatcher, queries, confirm, emit } = components
  const { agent, type, paused, caller } = call
  const owner = access.pauser(peer, call, agent)
  await confirm()
  proposer.requireVoters('Pausing and resuming jobs')
  if (!paused && state.table.pauses.size === 0) return false
  proposer.upgrade()
  const index = proposer.add({ kind: 'pause', agent, type: type ?? '', owner, paused })
  const result = (await proposer.committed).results[index]
  if (result === PauseResult.full)
    throw new MeshError('ERR_LIMIT', `The control plane keeps about ${MAX_PAUSES} pauses. Resume some agents first.`)
  if (result === PauseResult.covered)
    throw new MeshError('ERR_CONFLICT', `All jobs of agent "${agent}" are paused. Resume it without a type.`)
  dispatcher.applyPauses()
  queries.review()
  const silent = paused ? await recall(components, agent) : []
  const event = { agent, type, peer, caller }
  if (result === PauseResult.changed)
    emit(paused ? { kind: 'jobs-paused', ...event, silent } : { kind: 'jobs-resumed', ...event })
  // A deposed leader has not waited for the workers, so the client must ask its successor.
  await confirm()
  return result === PauseResult.changed
}

/**
 * Asks for reports, whose verdicts recall the paused jobs. Every worker is asked once, because it may hold a job that the
 * leader takes for lost. Resolves with the workers that may still start one.
 */
async function recall({ clock, state, roster, dispatcher }: PauseCallsComponents, agent: string): Promise<string[]> {
  const workers = (): string[] => [...(state.table.workers.get(agent) ?? [])]
  let peers = workers()
  for (const end = clock.monotonic() + RECALL_MS; peers.length > 0 && clock.monotonic() < end; ) {
    for (const peer of peers) roster.expect(peer)
    await new Promise<void>((resolve) => clock.after(RECALL_POLL_MS, resolve))
    const holders = dispatcher.pausedHolders(agent)
    peers = workers().filter((peer) => holders.has(peer) || roster.isSilent(peer))
  }
  return peers
}

/** A client sees the pauses that it may lift, and those that hold its jobs. Call within `Queries.scan`. */
export function listPauses(
  { state, access, proposer, queries }: PauseCallsComponents,
  peer: string,
  actor: Actor
): JobPause[] {
  proposer.requireVoters('Listing pauses')
  const pauses = state.table.pauses.values()
  const held = Map.groupBy(
    pauses.length === 0 ? [] : queries.pausedFlows(queries.rights(peer, actor)),
    ({ agent }) => agent
  )
  return pauses
    .filter(
      ({ agent, type }) =>
        held.get(agent)?.some((flow) => type === '' || flow.type === type) || access.mayPause(peer, actor, agent)
    )
    .sort((a, b) => ((a.agent === b.agent ? a.type < b.type : a.agent < b.agent) ? -1 : 1))
    .map(({ agent, type, since }) => ({ agent, type: type || undefined, since }))
}
