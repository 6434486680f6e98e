/**
 * A gossip map whose keys are each written once and deleted at most once. Writes and deletions reach every replica, and
 * outlive the process that made them. A deleted key does not return. After `ready` a replica has the existing keys, so a
 * default that the program fills in never replaces a setting. After a restart or a sleep, `ready` also covers every
 * change that the running processes could know of, even if all of its holders are away.
 */

import type { GossipMap } from '../../../../../src/index.ts'
import { Violation } from '../../../violation.ts'
import { SPREAD_MS } from '../contacts.ts'
import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

const SETTING = 'model'
/** A process that stands still for less than the failure timeout has not left the mesh, and its replica just lags. */
const LAG_MS = 5_000 + SPREAD_MS

interface Change {
  readonly by: Process
  readonly at: number
  /** When each replica was first seen to have the change. */
  readonly seen: Map<Process, number>
  /** Since when each process could know that a disk has the change. */
  readonly told: Map<Process, number>
}

interface Key {
  readonly write: Change
  deletion?: Change
}

interface Stop {
  /** The replicas that the stopping process had to account for. */
  readonly expected: readonly Process[]
  /** Those of them that were ready and in contact. */
  readonly heirs: readonly Process[]
}

export class Maps implements Pattern {
  readonly isOptional = true
  readonly #program: Program
  readonly #replicas = new Map<Process, GossipMap>()
  readonly #ready = new Set<Process>()
  readonly #keys = new Map<string, Key>()
  readonly #stops = new Map<Process, Stop>()
  /** The writes that have filled in the default. */
  readonly #defaults: Change[] = []

  constructor(program: Program) {
    this.#program = program
  }

  async launch(process: Process): Promise<void> {
    const open = (): GossipMap => process.node.gossip.map('settings')
    this.#replicas.set(process, open())
    await process.persist(() => open().ready)
    if (process.isStopping) return
    const map = open()
    this.#program.note(`the map of ${process.name} is ready with ${map.size} keys`)
    this.#replicas.set(process, map)
    this.#checkReady(process, map)
    this.#checkFresh(process)
    this.#ready.add(process)
    if (map.has(SETTING)) return
    this.#defaults.push(this.#newChange(process))
    map.set(SETTING, 'default')
  }

  async woken(process: Process): Promise<void> {
    await process.persist(() => this.#replicas.get(process)!.ready)
    if (process.isStopping) return
    this.#program.note(`the map of ${process.name} is ready again`)
    this.#checkFresh(process)
  }

  #newChange(by: Process): Change {
    const { now } = this.#program
    return { by, at: now, seen: new Map([[by, now]]), told: new Map() }
  }

  /** The latest change of each key, if the replica does not show it. */
  #lackedBy(process: Process): [string, Change][] {
    const map = this.#replicas.get(process)!
    return [...this.#keys].flatMap(([key, { write, deletion }]): [string, Change][] =>
      map.has(key) === (deletion === undefined) ? [] : [[key, deletion ?? write]]
    )
  }

  /** Whether the process has been told of the change, or would be by any process through which it can join. */
  #couldKnow(process: Process, { seen, told }: Change): boolean {
    const { contacts, processes, now } = this.#program
    const isTold = (one: Process): boolean => (told.get(one) ?? now) < now - LAG_MS + SPREAD_MS
    const holders = [...seen].flatMap(([holder, at]) => (holder.isActive && at < now - LAG_MS ? holder : []))
    const knows = (one: Process): boolean =>
      isTold(one) || holders.some((holder) => contacts.areTogether(holder, one, LAG_MS))
    const others = processes.filter((other) => other !== process && other.stoppedAt > now && !other.isAsleep)
    const hasMet = (other: Process): boolean =>
      other.isActive && (contacts.wasThere(other, process) || contacts.wasThere(process, other))
    return isTold(process) || (others.some(hasMet) && others.every(knows))
  }

  #checkFresh(process: Process): void {
    const program = this.#program
    program.contacts.sample()
    const lacked = this.#lackedBy(process)
    const isFirst = this.#ready.values().every((other) => other === process)
    for (const [key, change] of lacked) {
      if (!this.#couldKnow(process, change)) continue
      // The processes that wait for a seed to found the mesh are no members of it yet.
      if (program.excuse('separate-meshes', isFirst)) continue
      const holders = Array.from(change.seen.keys(), ({ name }) => name)
      program.must(false, 'a ready map has the known changes', { key, on: process.name, holders })
    }
  }

  /** The map must have what its own disk has stored, and what the awake replicas of the mesh hold or have stored. */
  #checkReady(process: Process, map: GossipMap): void {
    const { contacts, now } = this.#program
    const others = contacts.expectedBy(process).filter((other) => other.isActive && contacts.wasThere(other, process))
    for (const [key, { write, deletion }] of this.#keys) {
      if (deletion !== undefined || map.has(key)) continue
      for (const [holder, at] of write.seen) {
        const isStored =
          holder.stoppedAt < now && [process, ...others].some(({ storage }) => storage === holder.storage)
        const isHeld = others.includes(holder) && contacts.wasThere(holder, process, SPREAD_MS) && at < now - SPREAD_MS
        const details = { key, on: process.name, holder: holder.name }
        if (!isStored && !isHeld) continue
        // A holder that has only just woken is not back in the view yet.
        const hasJustWoken = !isStored && holder.sleptBetween(now - SPREAD_MS, now)
        this.#program.must(this.#program.excuse('asleep', hasJustWoken), 'a ready map has the existing keys', details)
      }
    }
  }

  async act(process: Process): Promise<void> {
    const program = this.#program
    const map = this.#replicas.get(process)!
    const change = this.#newChange(process)
    const present = [...this.#keys].filter(([key, { deletion }]) => !deletion && key !== SETTING && map.has(key))
    const id = program.nextId()
    const isDeletion = present.length > 0 && program.chance.happens(0.4)
    const isSetting = this.#ready.has(process) && !this.#keys.has(SETTING)
    const key = isDeletion ? program.chance.pick(present)[0] : isSetting ? SETTING : `key-${id}`
    await program.call(process, `${isDeletion ? 'delete' : 'set'} ${key}`, id, async () => {
      if (isDeletion) {
        map.delete(key)
        this.#keys.get(key)!.deletion = change
      } else {
        map.set(key, id)
        this.#keys.set(key, { write: change })
      }
      if (program.chance.happens(0.3)) await map.flush()
    })
  }

  sample(): void {
    const program = this.#program
    for (const [process, map] of this.#replicas) {
      if (!process.isActive) continue
      for (const [key, { write, deletion }] of this.#keys) {
        const isPresent = key === SETTING ? typeof map.get(key) === 'number' : map.has(key)
        const change = isPresent ? write : write.seen.has(process) ? deletion : undefined
        if (change !== undefined && !change.seen.has(process)) change.seen.set(process, program.now)
        if (isPresent && deletion?.seen.has(process))
          program.must(false, 'a deleted key does not return', { key, on: process.name })
      }
    }
    for (const { write, deletion } of this.#keys.values()) this.#tell(deletion ?? write)
  }

  /** A process on a disk that has the change tells its contacts, and they tell theirs. */
  #tell(change: Change): void {
    const { contacts, processes, now } = this.#program
    const { seen, told } = change
    const active = processes.filter(({ isActive }) => isActive)
    for (const [{ hasDisk, storage }, at] of seen) {
      const holder = active.find((process) => hasDisk && process.storage === storage)
      if (holder !== undefined && !told.has(holder)) told.set(holder, Math.max(at, holder.startedAt))
    }
    for (const [teller, since] of told) {
      if (!teller.wasActive(now - SPREAD_MS, now) || since > now - SPREAD_MS) continue
      for (const other of active)
        if (!told.has(other) && contacts.areTogether(teller, other, SPREAD_MS)) told.set(other, now - SPREAD_MS)
    }
  }

  stopping(process: Process): void {
    const { contacts } = this.#program
    const expected = contacts.expectedBy(process)
    const heirs = expected.filter((other) => this.#ready.has(other) && contacts.areTogether(process, other))
    this.#stops.set(process, { expected, heirs })
  }

  *missing(): Iterable<Violation> {
    for (const [key, { write, deletion }] of this.#keys) {
      const change = deletion ?? write
      const values = [...this.#replicas].flatMap(([{ isActive }, map]) => (isActive ? [map.get(key)] : []))
      const details = { key, by: change.by.name, at: change.at, values }
      if (new Set(values).size > 1) yield new Violation('the replicas of a map agree', details)
      const hasEffect = deletion === undefined ? typeof values[0] === 'number' : values[0] === undefined
      // `#checkReady` has found that the process which wrote the default could not know of the setting.
      const isOverwritten = values[0] === 'default' && this.#defaults.some(({ at }) => at > write.at - 1)
      if (hasEffect || this.#program.excuse('separate-meshes', isOverwritten) || this.#isExcused(change)) continue
      yield new Violation(deletion === undefined ? 'a write is not lost' : 'a deleted key does not return', details)
    }
  }

  #isExcused({ by, at, seen }: Change): boolean {
    const program = this.#program
    if (program.excuse('abandoned', (by.abandoned.mapWrites ?? 0) > 0)) return true
    const isStored = [...seen.keys()].some(({ hasDisk }) => hasDisk)
    const awaited = this.#stops.get(by)?.expected.filter(({ stoppingAt }) => stoppingAt > by.stoppedAt + SPREAD_MS)
    const wasAlone = program.contacts.hasReached(by) && !awaited?.some(({ startedAt }) => startedAt < at)
    if (isStored || (seen.size === 1 && !wasAlone)) return false
    const wasLast = ([process, { heirs }]: [Process, Stop]): boolean =>
      !process.hasDisk && process.stoppedAt >= at && !heirs.some((heir) => heir.stoppingAt > process.stoppedAt)
    const last = [...this.#stops].filter(wasLast)
    const isReported = last.some(([{ abandoned }]) => (abandoned.mapWrites ?? 0) > 0)
    const endedMesh = last.some(([{ stoppedAt }, { expected }]) =>
      expected.every(({ stoppingAt }) => stoppingAt < stoppedAt + SPREAD_MS)
    )
    return program.excuse('abandoned', isReported) || program.excuse('last-copy', endedMesh)
  }
}
