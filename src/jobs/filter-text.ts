/** Parses a job filter that was written as text: flags, query parameters or the fields of a form. */

import { MeshError } from '../../protocols/errors.ts'
import { JOB_FILTER, timeOf } from '../../protocols/http2/query.ts'
import { JOB_STATES } from '../../protocols/replicated-jobs/messages.ts'
import { parseDuration } from '../base/units.ts'
import type { JobFilter, JobState } from './types.ts'

export type FilterText = { readonly [Name in keyof typeof JOB_FILTER]?: string | undefined }
type Label = (name: string) => string

/**
 * Returns only the members that are set, so an empty object matches every job. An age counts back from `now`. Throws
 * `ERR_USAGE` for an unknown, empty or invalid member, which `label` names as the user wrote it.
 */
export function parseJobFilter(text: FilterText, now: number, label: Label = JSON.stringify): JobFilter {
  const invalid = (name: string, problem: string): never => {
    throw new MeshError('ERR_USAGE', `The filter ${label(name)} ${problem}.`)
  }
  for (const [name, value] of Object.entries(text)) {
    if (!Object.hasOwn(JOB_FILTER, name)) invalid(name, `is unknown. Use ${Object.keys(JOB_FILTER).join(', ')}`)
    if (value !== undefined && (typeof value !== 'string' || value === '')) invalid(name, 'needs a value')
  }
  const { state, parentAgent: agent, parentId: id } = text
  if (state && !JOB_STATES.includes(state as JobState)) invalid('state', `must be one of ${JOB_STATES.join(', ')}`)
  if (!agent !== !id) invalid('parentAgent', `needs ${label('parentId')}, and the other way round`)
  const time = (name: 'since' | 'until'): number | undefined =>
    text[name] ? (momentOf(text[name], now) ?? invalid(name, `must be ${TIMES}`)) : undefined
  const parsed = { parentAgent: undefined, parentId: undefined, parent: agent && { agent, id } }
  const members = Object.entries({ ...text, ...parsed, since: time('since'), until: time('until') })
  return Object.fromEntries(members.filter(([, value]) => value !== undefined))
}

/** Parses the filter among the options of a call, and keeps the others. A bulk change needs a filter or `all`. */
export function parseJobOptions(given: object, now: number, isBulk = false, label?: Label): JobFilter {
  const { all, ...members } = given as { all?: boolean }
  const text = Object.entries(members).filter(([name]) => name in JOB_FILTER)
  const rest = Object.entries(members).filter(([name]) => !(name in JOB_FILTER))
  if (isBulk && text.length === 0 && !all)
    throw new MeshError('ERR_USAGE', `Pass a filter, or ${label?.('all') ?? 'all=true'} for the jobs of every agent.`)
  return { ...Object.fromEntries(rest), ...parseJobFilter(Object.fromEntries(text) as FilterText, now, label) }
}

const TIMES = 'an age such as 2h, a date such as 2030-01-31 (UTC), or a time such as 2030-01-31T09:00:00Z'

/** A number of ms since 1970 needs 13 digits, so that `30` or `20300131` is not taken for one. */
function momentOf(text: string, now: number): number | undefined {
  if (/^\d{13}$/.test(text)) return Number(text)
  const age = parseDuration(text)
  return age === undefined ? timeOf(text.length === 10 ? `${text}T00:00Z` : text)?.getTime() : Math.max(0, now - age)
}
