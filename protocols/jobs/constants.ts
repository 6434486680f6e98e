/** Limits of the jobs protocol. */

/** The longest delay before a retry, in ms. */
export const MAX_RETRY_AFTER = 86_400_000
