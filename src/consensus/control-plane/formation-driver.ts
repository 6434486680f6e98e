/** Driver of `Formation`: loads and stores its record, and tells it what the node can see. */

import type { Proposal } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Disk, RandomSource } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { Store } from '../../storage/types.ts'
import { Formation, type FormationRecord } from '../core/control-plane/formation.ts'
import type { Announcements } from './announcements.ts'
import type { DistantNodes } from './distant-nodes.ts'
import { findUnrecordedLog, type JoinedRecord, readFormationRecord, writeFormationRecord } from './formation-record.ts'

export interface FormationDriverComponents {
  readonly self: string
  readonly expect: number
  readonly clock: Clock
  readonly rng: RandomSource
  readonly membership: Membership
  readonly announcements: Announcements
  readonly distant: DistantNodes
  readonly store: Store
  readonly marks: Disk | undefined
  /** Whether the node was given addresses through which to join a mesh. */
  readonly hasBootstrap: boolean
  /** Called after the record has changed. */
  changed(): void
}

/** How long a repaired folder without a record looks for the control plane to which its log belongs. */
const IDENTIFY_MS = 15_000

export class FormationDriver {
  readonly #components: FormationDriverComponents
  readonly #formation: Formation
  /** The last time at which the node was outside its mesh, or its start. */
  #unjoinedAt: number
  /** The control plane to assume for a stored log, if no other is seen. A node with such a log never founds. */
  readonly #fallback: JoinedRecord | undefined
  #saving = false
  /** Whether the due step could not be stored. */
  #isStuck = false

  /** Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  static async load(components: FormationDriverComponents): Promise<FormationDriver> {
    const { store, marks } = components
    const stored = await readFormationRecord(store)
    const log = stored?.phase === 'joined' ? undefined : await findUnrecordedLog(store, marks)
    if (log === undefined) return new FormationDriver(components, stored ?? { phase: 'idle' }, undefined)
    if (log.repaired) return new FormationDriver(components, { phase: 'idle' }, log.record)
    await writeFormationRecord(store, log.record)
    return new FormationDriver(components, log.record, undefined)
  }

  private constructor(components: FormationDriverComponents, record: FormationRecord, fallback?: JoinedRecord) {
    const { self, expect, clock, rng } = components
    const newId = (): string => Buffer.from(rng.bytes(8)).toString('hex')
    this.#components = components
    this.#unjoinedAt = clock.monotonic()
    this.#formation = new Formation({ self, expect, newId }, record, this.#unjoinedAt)
    this.#fallback = fallback
  }

  get joined(): JoinedRecord | undefined {
    const { record } = this.#formation
    return record.phase === 'joined' ? record : undefined
  }

  get proposal(): Proposal | undefined {
    return this.#formation.proposal
  }

  /** Whether the node may become a founder. The others would wait for one that cannot store its steps. */
  get isCandidate(): boolean {
    return this.#fallback === undefined && !this.#isStuck
  }

  /** Takes the next step, if one is due. A record that could not be stored is decided again by a later call. */
  update(): void {
    if (this.#saving) return
    const next = this.#next()
    if (next === undefined) this.#isStuck = false
    else void this.#save(next)
  }

  #next(): FormationRecord | undefined {
    const { self, clock, membership, announcements, distant, hasBootstrap } = this.#components
    const now = clock.monotonic()
    const isolated = Iterator.from(membership.members()).next().done === true
    if (!membership.isJoined) this.#unjoinedAt = now
    const view = {
      peers: announcements.all().filter(({ peer }) => peer !== self),
      informed: this.#fallback === undefined && membership.isJoined && distant.hasSearched,
      witnessed: [...announcements.witnesses().values()],
      alone: isolated && !hasBootstrap,
      votersOf: (id: string) => announcements.votersOf(id)
    }
    const next = this.#formation.next(view, now)
    if (next !== undefined || this.joined !== undefined || now - this.#unjoinedAt < IDENTIFY_MS) return next
    return announcements.ids().length === 0 ? this.#fallback : undefined
  }

  async #save(record: FormationRecord): Promise<void> {
    const { store, clock, changed } = this.#components
    this.#saving = true
    try {
      await writeFormationRecord(store, record)
      this.#isStuck = false
      this.#formation.stored(record, clock.monotonic())
      changed()
    } catch (error) {
      // The store has reported the failure.
      if (!(error instanceof MeshError)) throw error
      this.#isStuck = true
    } finally {
      this.#saving = false
    }
  }
}
