/** Limits of the reorder buffer of a broadcast channel. */

export interface StreamLimits {
  /** How long a new stream waits for earlier packets before requesting them, in ms. Default 20. */
  opening: number
  /** How long a gap may last before a repair, in ms. Most gaps are only reordering. Default 50. */
  repairDelay: number
  /** Repair attempts per gap, with exponential backoff from `repairDelay`. */
  repairs: number
  /** Limits of the reorder buffer. */
  held: { packets: number; bytes: number }
  /** Maximum packets per repair. */
  repair: number
}

export const DEFAULT_STREAM_LIMITS: StreamLimits = {
  opening: 20,
  repairDelay: 50,
  repairs: 5,
  held: { packets: 512, bytes: 4 * 2 ** 20 },
  repair: 64
}
