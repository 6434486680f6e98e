/** Handler reports, with which a worker tells a sender how long a new job would wait. */

import * as f from '../envelope/control/fields.ts'
import type { HandlerReport } from './messages.ts'

/** The `routing.instance` of a query. No agent has it. */
export const QUERY_INSTANCE = '$report'

const HANDLER_REPORT = f.map({ held: f.count, slots: f.integer(1), run: f.optional(f.number(0)), block: f.number(0) })

/** Validates the answer to a query. Throws `ERR_MALFORMED`. */
export function parseHandlerReport(data: unknown): HandlerReport {
  return f.parse(HANDLER_REPORT, data, 'handler report')
}
