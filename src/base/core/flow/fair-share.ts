/** Admission to a budget that several owners share. */

/** By default, a full budget has this share of its limit in reserve for the owners that use little. */
export const RESERVE = 1 / 4

/**
 * Whether an owner that uses `own` of the budget's `total` may take `size` more. One owner can use the whole limit.
 * Beyond the limit, an owner may use only as much as it leaves of the reserve, so the next owner still finds room.
 */
export function fitsShare(limit: number, total: number, own: number, size = 1, reserve = RESERVE * limit): boolean {
  return total + size <= limit || own + size <= limit + reserve - total - size
}

/** The use of one budget, by owner. It holds only owners that use something. */
export class Shares {
  total = 0
  readonly byOwner: Map<string, number> = new Map()

  /** A negative size gives room back. */
  add(owner: string, size: number): void {
    const own = this.of(owner) + size
    this.total += size
    if (own > 0) this.byOwner.set(owner, own)
    else this.byOwner.delete(owner)
  }

  of(owner: string): number {
    return this.byOwner.get(owner) ?? 0
  }

  fits(limit: number, owner: string, size = 1): boolean {
    return fitsShare(limit, this.total, this.of(owner), size)
  }
}
