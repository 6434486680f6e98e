/** Handler reports, with which a worker tells a sender how long a new job would wait. */

import * as f from '../envelope/control/fields.ts'
import type { Hello } from '../framing/messages.ts'
import type { HandlerReport } from './messages.ts'

/** The entry of `Hello.features` that announces that a node answers queries. */
export const HANDLER_REPORTS_FEATURE = 'handler-reports'

/** The `routing.instance` of a query. No agent has it. */
export const QUERY_INSTANCE = '$report'

const HANDLER_REPORT = f.map({ held: f.count, slots: f.integer(1), run: f.optional(f.number(0)), block: f.number(0) })

export function supportsHandlerReports(hello: Hello | undefined): boolean {
  return Array.isArray(hello?.features) && hello.features.includes(HANDLER_REPORTS_FEATURE)
}

/** Validates the answer to a query. Throws `ERR_MALFORMED`. */
export function parseHandlerReport(data: unknown): HandlerReport {
  return f.parse(HANDLER_REPORT, data, 'handler report')
}
