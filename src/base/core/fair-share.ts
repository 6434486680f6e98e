/** Admission to a budget that several owners share. */

/** A full budget has this share of its limit in reserve for the owners that use little. */
export const RESERVE = 1 / 4

/**
 * Whether an owner that uses `own` of the budget's `total` may take `size` more. One owner can use the whole limit.
 * Beyond the limit, an owner may use only as much as it leaves of the reserve, so the next owner still finds room.
 */
export function fitsShare(limit: number, total: number, own: number, size = 1): boolean {
  return total + size <= limit || own + size <= limit * (1 + RESERVE) - total - size
}
