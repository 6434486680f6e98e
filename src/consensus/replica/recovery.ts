/** Drives a running replica through a restore or group recovery. */

import type { StoreList } from '../../../protocols/raft/messages.ts'
import { isMember } from '../core/raft/configuration.ts'
import { type RecoveryEffect, RecoveryGuard } from '../core/raft/recovery-guard.ts'
import type { Configuration, Message } from '../core/raft/types.ts'
import type { RaftDriver, RaftDriverComponents } from './raft-driver.ts'
import type { RecoveryPhase, RecoveryStatus } from './types.ts'

export interface RecoveryComponents extends RaftDriverComponents {
  /** The voters that the program opened the group with. */
  readonly founders: readonly string[]
  isAlive(peer: string): boolean
  sendStores(to: string, list: StoreList): void
}

const MESSAGES: Readonly<Record<RecoveryPhase, string>> = {
  restored: "This node's data may be an older copy or may have been lost, so it does not vote until it has caught up.",
  waiting:
    'Start every voter with its data. ' +
    'If that is not possible, run "phoenix consensus recover" on the node with the newest data.',
  fenced:
    "The group continues from another node's log. This node is a client until it gets that log. " +
    'If it was removed, add it again with "phoenix consensus add" or changeVoters().',
  rejoined: 'This node takes part in the group again.',
  recovered: "The group continues from this node's data. Any writes that this node did not have are lost.",
  conflict:
    'Another node has seen a different history of this group. ' +
    'If this node started with an empty disk, stop it and delete everything but identity.key from its data folder. ' +
    'Otherwise stop all members and run "phoenix consensus recover" on the node whose data you want to keep.'
}

/** Explains to a caller why a replica in this state may find no leader. */
export function explainRecovery(status: RecoveryStatus): string {
  return status === 'restored' ? `${MESSAGES.restored} ${MESSAGES.waiting}` : MESSAGES.fenced
}

/** Driver of `RecoveryGuard`: stores its state, keeps Raft from campaigning, starts recoveries and reports events. */
export class Recovery {
  readonly #components: RecoveryComponents
  readonly #engine: RaftDriver
  readonly #guard: RecoveryGuard
  #status: RecoveryStatus | undefined
  #recovering = false
  #hasRecovered = false
  #reportedConflict = false
  /** Settles once the guard's state is on disk. */
  #saving: Promise<void> = Promise.resolve()

  constructor(components: RecoveryComponents, engine: RaftDriver) {
    this.#components = components
    this.#engine = engine
    this.#guard = new RecoveryGuard({
      raft: engine.view,
      state: components.loaded.recovery,
      store: components.loaded.storeId,
      stores: components.loaded.stores,
      founders: components.founders,
      isAlive: components.isAlive,
      sink: { push: (effect) => this.#perform(effect) }
    })
  }

  get status(): RecoveryStatus | undefined {
    return this.#status
  }

  /** The peer that a fenced replica refers clients to. */
  get announcer(): string {
    return this.#guard.state.announcer
  }

  /** Completes a recovery that the operator requested while the node was stopped. Call it before any other method. */
  async start(): Promise<void> {
    const { self, loaded } = this.#components
    const { request, restoreId } = loaded.recovery
    if (request === restoreId) await this.#recover({ voters: [self], outgoing: [], learners: [] })
    else this.#refresh()
  }

  admit(message: Message, known: boolean, store: string): boolean {
    return !this.#recovering && this.#guard.admit(message, known, store)
  }

  receiveStores(from: string, known: boolean, list: StoreList): void {
    if (!this.#recovering) this.#guard.receiveStores(from, known, list)
  }

  tick(): void {
    if (this.#recovering || this.#engine.ended !== undefined) return
    this.#guard.tick()
    this.#refresh()
  }

  /**
   * A client has seen `index` committed. If the group's log ends before it, all voters went back without being marked
   * as restored. The claim cannot be verified, so it starts a recovery only where that loses nothing: on a single voter,
   * and once per process.
   */
  clientSaw(index: number, peer: string): void {
    const { id, log, role, configuration } = this.#engine.view
    if (index <= log.last || this.#status !== undefined || this.#engine.ended !== undefined) return
    const { voters, outgoing } = configuration
    if (voters.length === 1 && voters[0] === id && outgoing.length === 0) {
      if (!this.#hasRecovered) void this.#recover(configuration)
    } else if (role === 'leader' && !this.#reportedConflict) {
      // A deposed leader is behind too, so a quorum must confirm this one first.
      this.#engine.reads.add().then(
        () => this.#reportConflict(peer),
        () => {}
      )
      this.#engine.gather()
    }
  }

  #perform(effect: RecoveryEffect): void {
    switch (effect.kind) {
      case 'send':
        this.#components.send(effect.message)
        break
      case 'save':
        if (this.#recovering) break
        this.#saving = this.#save().catch((error) => this.#engine.fail(error))
        this.#refresh()
        break
      case 'send-stores':
        void this.#saving.then(() => {
          if (this.#engine.ended === undefined) this.#components.sendStores(effect.to, effect.list)
        })
        break
      case 'recover':
        void this.#recover(this.#engine.view.configuration)
        break
      case 'waiting': {
        const missing = effect.peers.length === 0 ? '' : ` Absent or without their data: ${effect.peers.join(', ')}.`
        this.#report('waiting', { message: `The group has no leader.${missing} ${MESSAGES.waiting}` })
        break
      }
      case 'conflict':
        this.#reportConflict(effect.peer)
        break
    }
  }

  /** The record is saved after the snapshot, so a crash in between repeats the recovery. A failure ends the replica. */
  async #recover(configuration: Configuration): Promise<void> {
    const engine = this.#engine
    const { last } = engine.view.log
    this.#recovering = this.#hasRecovered = true
    try {
      this.#guard.recovered(await engine.recover(configuration, this.#guard.state.recoveryIndex))
      await this.#save()
    } catch (error) {
      engine.fail(error)
      return
    }
    this.#recovering = false
    this.#status = undefined
    engine.abstain(false)
    engine.input({ kind: 'campaign' })
    this.#report('recovered', { message: `${MESSAGES.recovered} Its log ended at index ${last}.` })
  }

  #save(): Promise<void> {
    const { store, recovery } = this.#components.loaded
    const record = { ...this.#guard.state, restoreId: recovery.restoreId, request: undefined }
    return store.saveRecovery(record, this.#guard.stores)
  }

  #refresh(): void {
    const { status } = this.#guard
    if (status === this.#status) return
    this.#status = status
    this.#engine.abstain(status !== undefined)
    this.#report(status ?? 'rejoined')
  }

  #reportConflict(peer: string): void {
    if (this.#reportedConflict) return
    this.#reportedConflict = true
    this.#report('conflict', { peer })
  }

  #report(phase: RecoveryPhase, details?: { peer: string } | { message: string }): void {
    const { group, self, report } = this.#components
    if (!isMember(this.#engine.view.configuration, self)) return
    report({ kind: 'consensus-recovery', group, phase, message: MESSAGES[phase], ...details })
  }
}
