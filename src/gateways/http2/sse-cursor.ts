/** Tracks an SSE client's offsets in the publishers' logs, and decides when the client may have missed events. */

import { MAX_OFFSETS } from '../../../protocols/http2/constants.ts'
import { type EventOffset, formatProgress, type Progress } from '../../../protocols/http2/offsets.ts'
import { REPLICATED_LOG } from '../../../protocols/replicated-topics/constants.ts'
import type { Departures } from '../../membership/departures.ts'

/** Publishers that have sent this client nothing are tracked up to this many offsets, since each lengthens every id. */
const MAX_QUIET_OFFSETS = 16
const MAX_NAMED_PEERS = 5

interface LogState extends EventOffset {
  readonly unfetched: number
  readonly resets: number
}

/** `id` is updated before a gap is reported, so resuming from a gap event does not repeat it. */
export class SseCursor {
  readonly since: number
  readonly #onGap: (message: string) => void
  /** Offsets by publisher, least recently updated first. */
  readonly #offsets = new Map<string, EventOffset>()
  /** How many resets of each log were reported on this connection. */
  readonly #resets = new Map<string, number>()
  /** The topics group is no node, so it never leaves. The subscription reports its gaps. */
  #replicated: Progress['replicated']
  #checked: number | undefined

  constructor({ since, checked, places, replicated }: Progress, onGap: (message: string) => void) {
    this.since = since
    this.#replicated = replicated
    this.#checked = checked
    this.#onGap = onGap
    for (const offset of places) this.#offsets.set(offset.publisher, offset)
  }

  get offsets(): EventOffset[] {
    const replicated = this.#replicated === undefined ? [] : [{ ...this.#replicated, publisher: REPLICATED_LOG }]
    return [...this.#offsets.values(), ...replicated]
  }

  get id(): string {
    const places = [...this.#offsets.values()]
    return formatProgress({ since: this.since, checked: this.#checked, places, replicated: this.#replicated })
  }

  /** Whether the offset is from the same run as the last one, which rules out a reset between them. */
  continues({ publisher, epoch, run }: EventOffset): boolean {
    if (publisher === REPLICATED_LOG) return true
    const known = this.#offsets.get(publisher)
    return known?.epoch === epoch && known.run === run
  }

  advance(offset: EventOffset): void {
    if (offset.publisher === REPLICATED_LOG) {
      this.#replicated = { epoch: offset.epoch, sequence: offset.sequence }
      return
    }
    this.#offsets.delete(offset.publisher)
    // On resume, an evicted publisher's messages are replayed from the time that the client first subscribed.
    if (this.#offsets.size >= MAX_OFFSETS) this.#offsets.delete(this.#offsets.keys().next().value!)
    this.#offsets.set(offset.publisher, offset)
  }

  /** Reports the nodes that left while the client was away. Whether they published anything is unknown. */
  resume(departures: Departures, now: number): void {
    const absent = [...this.#offsets.keys()].filter((peer) => departures.isAbsent(peer))
    this.#reportDeparted([...new Set([...absent, ...this.#takeDepartures(departures, now)])])
  }

  /** Reports logs that were replaced or rolled back. Returns their publishers. */
  checkResets(logs: readonly LogState[]): string[] {
    const reported: string[] = []
    for (const log of logs) {
      const { publisher, resets } = log
      if (publisher === REPLICATED_LOG || resets <= (this.#resets.get(publisher) ?? 0)) continue
      this.#resets.set(publisher, resets)
      this.advance(log)
      this.#onGap(`Publisher ${publisher} has a new log or was restored. Events may be missing or repeated.`)
      reported.push(publisher)
    }
    return reported
  }

  /** Catches up with entries that did not match, and with nodes that left while the client was connected. */
  sync(logs: readonly LogState[], departures: Departures, now: number): void {
    this.checkResets(logs)
    const left = this.#takeDepartures(departures, now)
    for (const log of logs.toSorted((a, b) => b.sequence - a.sequence)) {
      const known = this.#offsets.get(log.publisher)
      if (log.publisher === REPLICATED_LOG) {
        if (this.#replicated?.epoch !== log.epoch || this.#replicated.sequence < log.sequence) this.advance(log)
      } else if (departures.isAbsent(log.publisher)) {
        if (log.sequence === 0) this.#offsets.delete(log.publisher)
      } else if (known === undefined ? this.#offsets.size < MAX_QUIET_OFFSETS : known.sequence < log.sequence) {
        this.advance(log)
      }
    }
    this.#reportDeparted(left.filter((peer) => logs.some((log) => log.publisher === peer && log.unfetched > 0)))
  }

  #takeDepartures(departures: Departures, now: number): string[] {
    const left = departures.after(this.#checked ?? this.since)
    if (left.length > 0) this.#checked = Math.floor(now)
    return left
  }

  #reportDeparted(peers: readonly string[]): void {
    if (peers.length === 0) return
    for (const peer of peers) this.#offsets.delete(peer)
    const more = peers.length > MAX_NAMED_PEERS ? ` and ${peers.length - MAX_NAMED_PEERS} more` : ''
    const names = peers.slice(0, MAX_NAMED_PEERS).join(', ')
    this.#onGap(`Events may be missing from nodes that have left the mesh: ${names}${more}.`)
  }
}
