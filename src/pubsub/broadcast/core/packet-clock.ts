/** Smaller changes between the two clocks are rounding. */
const MIN_JUMP_MS = 10
const MAX_SETTINGS = 16

/**
 * Remembers how the wall clock was set when it stamped this node's causal broadcasts. A reading minus a packet's
 * timestamp is then at least the packet's age, even if the clock has been set back.
 */
export class PacketClock {
  /** The wall clock's lead over the monotonic clock, and the last causal number that had it. Oldest first. */
  readonly #settings: { lead: number; number: number }[] = []

  stamped(number: number, wall: number, monotonic: number): void {
    const settings = this.#settings
    const latest = settings.at(-1)
    const lead = wall - monotonic
    // Channels are flushed in any order.
    const highest = Math.max(number, latest?.number ?? 0)
    if (latest !== undefined && Math.abs(lead - latest.lead) < MIN_JUMP_MS) latest.number = highest
    else settings.push({ lead, number: highest })
    if (settings.length <= MAX_SETTINGS) return
    const oldest = settings.shift()!
    settings[0]!.lead = Math.max(settings[0]!.lead, oldest.lead)
  }

  /** Reads the clock for the broadcasts from `first` on. `wall` counts too, because it includes any suspended time. */
  read(first: number, wall: number, monotonic: number): number {
    const readings = this.#settings.filter(({ number }) => number >= first).map(({ lead }) => monotonic + lead)
    return Math.ceil(Math.max(wall, ...readings))
  }
}
