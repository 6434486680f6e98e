/** Identifiers and limits of wait reports. */

/** The membership entry that holds a node's wait report. */
export const WAITS_KEY = 'waits'

/** An encoded report. It leaves room for the key within the limit of a membership entry. */
export const MAX_REPORT_BYTES = 15 * 1024
