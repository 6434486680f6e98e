/** The leader's side of the calls that set, lift and list pauses. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_PAUSES, PauseResult } from '../../../protocols/replicated-jobs/constants.ts'
import type { Actor, CallOf, Pause } from '../../../protocols/replicated-jobs/messages.ts'
import { sleep } from '../../base/deadline.ts'
import type { JobPause } from '../types.ts'
import type { Dispatching } from './job-dispatcher.ts'
import type { Serving } from './queries.ts'

/** How long a call waits for the workers to return their jobs. It is shorter than one attempt of the call. */
const RECALL_MS = 1_500
const RECALL_POLL_MS = 10

/** Resolves with whether the call has changed anything. */
export async function setPause(parts: Serving, peer: string, call: CallOf<'pause'>): Promise<boolean> {
  const { access, proposer, dispatcher, feeder, queries, confirm, emit } = parts
  const { agent, type, paused } = call
  const by = access.pauser(peer, call, agent, 'A pause')
  const index = proposer.add({ kind: 'pause', agent, type: type ?? '', owner: paused ? by : '' })
  const result = (await proposer.committed).results[index]
  if (result === PauseResult.full)
    throw new MeshError('ERR_LIMIT', `The control plane keeps about ${MAX_PAUSES} pauses. Resume some agents first.`)
  if (result === PauseResult.covered)
    throw new MeshError('ERR_CONFLICT', `All jobs of agent "${agent}" are paused. Resume it without a type.`)
  dispatcher.gate.review()
  feeder.review()
  queries.wake()
  const silent = paused ? await recall(parts, agent) : []
  if (result === PauseResult.changed) emit({ kind: paused ? 'jobs-paused' : 'jobs-resumed', agent, type, by, silent })
  // A deposed leader has not waited for the workers, so the client must ask its successor.
  await confirm()
  return result === PauseResult.changed
}

/**
 * Asks for reports, whose verdicts recall the paused jobs. Every worker is asked once, because it may hold a job that the
 * leader takes for lost. Resolves with the workers that may still start one.
 */
function recall(parts: Serving, agent: string): Promise<string[]> {
  const { state, roster, dispatcher } = parts
  const workers = (): string[] => [...(state.table.workers.get(agent) ?? [])]
  for (const peer of workers()) roster.expect(peer)
  return awaitRecalls(parts, () => {
    const holders = dispatcher.gate.recalled(agent)
    return workers().filter((peer) => holders.includes(peer) || roster.silent.has(peer))
  })
}

/** Asks the workers that `pending` lists for reports until there are none. Resolves with those that are left. */
export async function awaitRecalls({ clock, roster }: Dispatching, pending: () => string[]): Promise<string[]> {
  const end = clock.monotonic() + RECALL_MS
  for (let peers = pending(); ; peers = pending()) {
    if (peers.length === 0 || clock.monotonic() >= end) return peers
    for (const peer of peers) roster.ask(peer)
    await sleep(clock, RECALL_POLL_MS)
  }
}

/** Under access rules, a client sees only the pauses that it may lift, and those that hold its jobs. Call within `Queries.scan`. */
export function listPauses({ state, access, queries }: Serving, peer: string, actor: Actor): JobPause[] {
  const held = Map.groupBy(queries.pausedFlows(queries.rights(peer, actor)), ({ agent }) => agent)
  const isShown = ({ agent, type }: Pause): boolean =>
    !access.hasRules ||
    held.get(agent)?.some((flow) => type === '' || flow.type === type) ||
    access.mayPause(peer, actor, agent)
  const shown = state.table.pauses.values().filter(isShown)
  shown.sort((a, b) => ((a.agent === b.agent ? a.type < b.type : a.agent < b.agent) ? -1 : 1))
  return shown.map(({ agent, type, since }) => ({ agent, type: type || undefined, since }))
}
