/** Converts node events into monitoring reports. */

import { propertyOf, toRemoteShape } from '../../../protocols/errors.ts'
import { ControlType, MAX_TEXT_CHARS } from '../../../protocols/monitoring/constants.ts'
import type { LogReport } from '../../../protocols/monitoring/messages.ts'
import type { Reporter } from '../../monitoring/reporter/reporter.ts'
import type { NodeEvent } from '../events.ts'
import { fieldsOf, levelOf } from '../log-entries.ts'

/** The text fields that hold names. Others, such as `message` and `reason`, can quote message data. */
const NAMES: ReadonlySet<string> = new Set([
  ...['peer', 'publisher', 'owner', 'pattern', 'topic', 'queue', 'group', 'pipeline', 'stage'],
  ...['action', 'from', 'to', 'strategy', 'overflow', 'priority', 'protocol', 'lane']
])

export function reportEvent(event: NodeEvent, peer: string, reporter: Reporter): void {
  if (event.kind === 'placement-changed') {
    const { at, agent, change, from = '' } = event
    const placement = { at, peer, agent }
    reporter.control(
      change === 'placed'
        ? { type: ControlType.placed, ...placement }
        : { type: ControlType[change], ...placement, from }
    )
  }
  // Observers learn of these backlogs from the metric reports.
  if (event.kind === 'jobs-waiting' && (event.reason === 'no-worker' || event.reason === 'busy')) return
  const level = levelOf(event)
  if (level === 'warn' || level === 'error') reporter.log(logReportOf(event, peer, level))
}

function logReportOf(event: NodeEvent, peer: string, level: LogReport['level']): LogReport {
  const { kind: _, at: __, agent, type, id, code, count, ...rest } = fieldsOf(event)
  const fields: LogReport['fields'] = {}
  for (const [key, value] of Object.entries(rest)) {
    if (typeof value === 'boolean' || Number.isFinite(value)) fields[key] = value as number | boolean
    else if (typeof value === 'string' && NAMES.has(key)) fields[key] = textOf(value)!
  }
  return {
    peer,
    at: event.at,
    level,
    kind: event.kind,
    agent: textOf(agent),
    type: textOf(type),
    messageId: textOf(id),
    code: textOf(code ?? ('error' in event ? codeOf(event.error) : undefined)),
    fields,
    count: Number.isSafeInteger(count) && (count as number) > 0 ? (count as number) : 1
  }
}

function codeOf(error: unknown): string {
  const { code, name } = toRemoteShape(error)
  return propertyOf(error, 'code') === undefined ? name : code
}

function textOf(value: unknown): string | undefined {
  return typeof value === 'string' && value !== '' ? value.slice(0, MAX_TEXT_CHARS) : undefined
}
