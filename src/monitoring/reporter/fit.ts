import { MAX_ENTRIES, MAX_FRAME_BYTES } from '../../../protocols/monitoring/constants.ts'
import type { MetricReport } from '../../../protocols/monitoring/messages.ts'

/** The lists of a metric report before they are cut. Each starts with its most important entries. */
export type MetricLists = { [List in ListName]: { entries: Iterable<MetricReport[List][number]>; size: number } }
type ListName = keyof MetricReport['omitted']

/** Leaves room for the CloudEvent's attributes. */
const BUDGET_BYTES = MAX_FRAME_BYTES - 2_048
/** A full mesh of 200 nodes has 20,000 links, which nobody can read. */
const MAX_LINKS = 64

/** Builds a report that fits one frame. The lists take turns, so that a long one cannot crowd out the others. */
export function fitReport(peer: string, lists: MetricLists): MetricReport {
  const fitted = Object.entries(lists).map(([name, { entries, size }]) => ({
    name,
    size,
    rest: (entries as Iterable<unknown>)[Symbol.iterator](),
    limit: name === 'links' ? MAX_LINKS : MAX_ENTRIES,
    kept: [] as unknown[]
  }))
  let left = BUDGET_BYTES
  for (let open = fitted; open.length > 0; ) {
    open = open.filter(({ rest, kept, limit }) => {
      const { done, value } = rest.next()
      const bytes = done ? Number.POSITIVE_INFINITY : Buffer.byteLength(JSON.stringify(value)) + 1
      if (bytes > left) return false
      left -= bytes
      return kept.push(value) < limit
    })
  }
  return {
    peer,
    ...Object.fromEntries(fitted.map(({ name, kept }) => [name, kept])),
    omitted: Object.fromEntries(fitted.map(({ name, size, kept }) => [name, size - kept.length]))
  } as MetricReport
}
