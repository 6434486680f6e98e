/** Reads the steps or notifications of a job from their pages, in order. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { UpdateOf } from '../../../protocols/replicated-jobs/messages.ts'
import type { Steps } from '../core/steps.ts'
import type { JobState } from '../replica/job-state.ts'

/** The pages that are read at a time. */
const READ_AHEAD = 16

type Found<Kind extends 'step' | 'notified'> = { update: UpdateOf<Kind>; time: number } | MeshError | undefined

/** Yields undefined for an update that is lost on every voter. */
export async function* readUpdates<Kind extends 'step' | 'notified' = 'step'>(
  { pages }: JobState,
  places: Pick<Steps, 'pages' | 'items'>,
  from: number,
  to: number
): AsyncGenerator<Found<Kind>> {
  const one = (page: number, item: number): Promise<Found<Kind>> =>
    pages.read(page).then(
      ({ items, time }) => ({ update: items[item] as UpdateOf<Kind>, time }),
      (error: MeshError) => (pages.lost.has(page) ? undefined : error)
    )
  for (let at = from; at < to; at += READ_AHEAD) {
    const next = places.pages.slice(at, Math.min(to, at + READ_AHEAD))
    yield* await Promise.all(next.map((page, i) => one(page, places.items[at + i]!)))
  }
}
