/** Validates the filter of `list()`, `failures()` and the bulk calls. */

import { MAX_ID_BYTES } from '../../../protocols/envelope/header/header-layout.ts'
import { SCAN_STATES, type Scan, type WireFilter } from '../../../protocols/replicated-jobs/messages.ts'
import { invalidOption, optionError } from '../../base/core/option-errors.ts'
import { checkWait, checkWaitKeys } from '../../messaging/options/options.ts'
import type { JobFilter } from '../types.ts'

const TEXTS = ['agent', 'type', 'errorCode', 'idPrefix', 'tenant', 'waitingFor'] as const
/** In 1973. A smaller number is a duration or in seconds, and would select every job. */
const MIN_TIME = 1e11
const KEYS = [...TEXTS, 'state', 'parent', 'since', 'until'] as const

/** `others` are the call's further options. Throws `ERR_CONFIG`, so that a mistake never selects more jobs than were meant. */
export function filterOf(action: Scan['action'], options: JobFilter, ...others: string[]): WireFilter {
  const states = SCAN_STATES[action]
  if (Object.prototype.toString.call(options) !== '[object Object]')
    throw invalidOption('filter', 'an object, such as { agent }. To select all jobs, pass {}.')
  checkWaitKeys(options, ...KEYS, ...others)
  checkWait(options)
  const unset = others.includes('dryRun') && KEYS.find((key) => key in options && options[key] === undefined)
  if (unset) throw optionError(unset, `the value is undefined. To ${action} jobs with any ${unset}, leave the key out.`)
  const { agent, type, state, errorCode, idPrefix, tenant, waitingFor, parent, since, until } = options
  for (const key of TEXTS) if (options[key] !== undefined) checkText(key, options[key])
  if (parent !== undefined) for (const key of ['agent', 'id'] as const) checkText(`parent.${key}`, parent?.[key])
  if (state !== undefined && !states.includes(state)) throw invalidOption('state', states.join(' or '))
  const times = { since: timeOf('since', since), until: timeOf('until', until) }
  const texts = { agent, type, errorCode, idPrefix, tenant, waitingFor }
  return { ...texts, state, parent: parent && [parent.agent, parent.id], ...times }
}

function timeOf(key: string, time: number | Date | undefined): number | undefined {
  if (time === undefined) return undefined
  const ms = typeof time === 'number' || time instanceof Date ? Math.ceil(+time) : Number.NaN
  if (!Number.isSafeInteger(ms) || (ms !== 0 && ms < MIN_TIME))
    throw invalidOption(key, 'a valid Date, or a time in ms since 1970 such as Date.now() - 3_600_000')
  return ms
}

export function checkText(key: string, text: unknown, maxBytes: number = MAX_ID_BYTES): void {
  if (typeof text !== 'string' || text === '' || !text.isWellFormed() || Buffer.byteLength(text) > maxBytes)
    throw invalidOption(key, `a string of 1 to ${maxBytes} bytes`)
}
