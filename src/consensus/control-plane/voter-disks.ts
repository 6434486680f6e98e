/** Keeps the companion groups within the disk space of a majority of the voters. */

import type { DiskReport } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { fitsShare } from '../../base/core/flow/fair-share.ts'
import { formatSize } from '../../base/units.ts'
import type { Store } from '../../storage/types.ts'
import {
  allowance,
  decidingDisk,
  keptBytes,
  limitOf,
  RESERVE_SHARE,
  type Usage
} from '../core/control-plane/disk-plan.ts'
import type { Announcements } from './announcements.ts'

/** The `usage` at which the warning begins, and the one at which it ends. */
const WARN_AT = 0.75
const CLEAR_AT = 0.6
/** A voter with more live data than this share of its capacity could soon not compact its store. */
const CROWDED_SHARE = 3 / 4

const UNLIMITED: DiskReport = { free: Infinity, capacity: Infinity, limit: Infinity }

export interface VoterDisksComponents {
  readonly self: string
  readonly announcements: Pick<Announcements, 'get'>
  store(): Store
  voters(): readonly string[]
  report(phase: 'disk-low' | 'disk-ok' | 'disk-evicting', message: string): void
}

/** A node that cannot measure its disk and gets no reports limits nothing. */
export class VoterDisks {
  /** This node's replicas, by name. */
  readonly groups = new Map<string, Usage>()
  /** Set while the backlog is near its limit, or this node's disk is too small for it. */
  warning: string | undefined
  readonly #components: VoterDisksComponents
  #announced: DiskReport | undefined
  #isEvicting = false
  /** Intake waits for evictions. */
  #isBlocked = false

  constructor(components: VoterDisksComponents) {
    this.#components = components
  }

  /** Measures the disk, and returns the report to announce. Small changes are left out, since all nodes receive it. */
  update(): DiskReport | undefined {
    void this.#components.store().measure?.()
    const [own, last] = [this.#own, this.#announced]
    const differs = (key: keyof DiskReport): boolean => Math.abs(own![key] - last![key]) > last![key] / 32
    if (!own || !last || differs('limit') || differs('free')) this.#announced = own
    const isLow = this.isOutgrown || (this.usage ?? 0) >= (this.warning === undefined ? WARN_AT : CLEAR_AT)
    const warning = isLow ? this.#warning() : undefined
    if (isLow !== (this.warning !== undefined))
      this.#components.report(isLow ? 'disk-low' : 'disk-ok', warning ?? "The voters' disks have enough room again.")
    this.warning = warning
    return this.#announced
  }

  /** The largest backlog as a share of its allowance. Intake stops at 1. */
  get usage(): number | undefined {
    const disk = this.#deciding()
    if (disk === undefined) return undefined
    const shares = Array.from(this.groups.values(), (own) => {
      const allowed = allowance(disk, this.#sum('pinnedBytes', own))
      return allowed > 0 ? own.pinnedBytes / allowed : 1
    })
    return Math.min(1, Math.max(0, ...shares))
  }

  get isCrowded(): boolean {
    const { space } = this.#components.store()
    return space !== undefined && space.live > CROWDED_SHARE * space.capacity
  }

  /** Whether the peer has so little free space that it may be crowded. */
  isShort(peer: string): boolean {
    const disk = this.#components.announcements.get(peer)?.disk
    return disk !== undefined && disk.free < (1 - CROWDED_SHARE) * disk.capacity
  }

  /** Whether this voter should fall behind rather than fill its disk, because a majority has clearly more space. */
  get isOutgrown(): boolean {
    return this.isCrowded && this.#deciding()!.limit > this.#own!.limit + this.#own!.capacity / 8
  }

  /** The uncommitted bytes that a leader may have. They are written before they evict anything. */
  get maxPending(): number {
    return Math.min(this.#own?.capacity ?? Infinity, this.#deciding()?.capacity ?? Infinity) / 32
  }

  /** The most data that a table may hold itself. It is on disk up to three times: in two snapshots and in the log. */
  get maxInTable(): number {
    return (this.#deciding(UNLIMITED)?.capacity ?? Infinity) / 16
  }

  /** The bytes that the group's backlog may still grow by, or fewer if `wanted` still fit. It may be negative. */
  room(own: Usage, wanted = Infinity): number {
    const disk = this.#deciding()
    if (disk === undefined) return Infinity
    // Finding the pinned bytes visits every position.
    const least = allowance(disk, this.#sum('bytes', own)) - own.bytes
    return least >= wanted ? least : allowance(disk, this.#sum('pinnedBytes', own)) - own.pinnedBytes
  }

  /**
   * Returns an error if `bytes` more do not fit, after `pending` that are not applied yet. `owned` gives the pinned bytes
   * of the agent or topic that they are for. Throws `ERR_OVERLOADED` while evictions are far behind.
   */
  refusal(own: Usage, bytes: number, pending = 0, owned = (): number => Infinity): MeshError | undefined {
    const { limit, capacity } = this.#deciding() ?? UNLIMITED
    const room = this.room(own, pending + bytes) - pending
    const fits = bytes <= room || fitsShare(room, 0, owned(), bytes, RESERVE_SHARE * capacity)
    if (fits && this.#sum('bytes') <= limit + capacity / 8) return undefined
    const message = `The voters' disks are too full to store ${formatSize(bytes)} more. ${this.#describe()}`
    this.#isBlocked ||= fits
    if (fits) throw new MeshError('ERR_OVERLOADED', message)
    return new MeshError('ERR_QUEUE_FULL', message)
  }

  /** The unused part of the group's reserve. An agent or topic that pins more than this gets none of it. */
  reserveLeft(own: Usage): number {
    return RESERVE_SHARE * (this.#deciding() ?? UNLIMITED).capacity + Math.min(0, this.room(own))
  }

  /** The evictable bytes that the group may keep. Undefined if it need not evict any. */
  kept(own: Usage): number | undefined {
    const bytes = this.#sum('bytes')
    this.#isBlocked &&= bytes > (this.#deciding()?.limit ?? Infinity)
    // A voter that is only restarting must not cost any data, so it counts as having room while intake goes on.
    const disk = this.#deciding(this.#isBlocked ? undefined : UNLIMITED)
    if (disk === undefined || bytes < CLEAR_AT * disk.limit) this.#isEvicting = false
    if (disk === undefined || bytes <= disk.limit) return undefined
    const kept = keptBytes(disk, own, { bytes: bytes - own.bytes, pinnedBytes: this.#sum('pinnedBytes', own) })
    if (kept >= own.bytes - own.pinnedBytes) return undefined
    const problem = 'Finished jobs and read publications are deleted before their retention ends, to make room.'
    if (!this.#isEvicting)
      this.#components.report('disk-evicting', `${problem} Enlarge the voters' disks to keep them.`)
    this.#isEvicting = true
    return kept
  }

  #sum(key: keyof Usage, except?: Usage): number {
    let sum = 0
    for (const group of this.groups.values()) if (group !== except) sum += group[key]
    return sum
  }

  get #own(): DiskReport | undefined {
    const { space, full } = this.#components.store()
    if (space === undefined) return undefined
    const { free, capacity, live } = space
    // A quota does not show in the free space.
    return { free: full ? 0 : free, capacity, limit: limitOf(capacity, live, this.#sum('bytes')) }
  }

  /** A voter that cannot measure its disk is taken to have a disk like this node's. */
  #deciding(ifAbsent?: DiskReport): DiskReport | undefined {
    const { self, announcements, voters } = this.#components
    const own = this.#own
    const reports: DiskReport[] = []
    for (const peer of voters()) {
      const node = announcements.get(peer)
      const report = peer === self ? own : node === undefined ? ifAbsent : (node.disk ?? own)
      if (report !== undefined) reports.push(report)
    }
    return decidingDisk(reports, voters().length) ?? own
  }

  #warning(): string {
    return this.isOutgrown
      ? `This voter has ${formatSize(this.#own!.free)} of free disk space, and falls behind until it has room. Free space or enlarge its disk.`
      : `The voters' disks are filling up, and ${this.usage! < 0.97 ? 'will soon refuse' : 'refuse'} new jobs and publications. ${this.#describe()}`
  }

  #describe(): string {
    const { self, announcements, voters } = this.#components
    const free = voters().flatMap((peer) => {
      const disk = peer === self ? this.#own : announcements.get(peer)?.disk
      return disk === undefined ? [] : `${formatSize(disk.free)} on ${peer}`
    })
    const backlogs = Array.from(this.groups, ([name, { pinnedBytes }]) => `${formatSize(pinnedBytes)} in "${name}"`)
    return (
      `The backlog is ${backlogs.join(' and ')}, and may take about 40% of the space. Free: ${free.join(', ')}. ` +
      'Add workers or subscribers, cancel jobs, delete unused positions, free space or enlarge the disks.'
    )
  }
}
