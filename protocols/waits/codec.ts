/** Encodes and decodes wait reports. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import { OVERLAY_FORMAT } from '../overlay/pack.ts'
import { MAX_REPORT_BYTES } from './constants.ts'
import { REPORT } from './messages.ts'

const reports = codecOf('wait report', REPORT, { maxBytes: MAX_REPORT_BYTES, format: OVERLAY_FORMAT })

/** An encoded report may exceed `MAX_REPORT_BYTES`. */
export const { encode: encodeReport, decode: decodeReport } = reports
