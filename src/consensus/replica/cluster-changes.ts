import { MeshError } from '../../../protocols/errors.ts'
import { isJoint, type TargetConfiguration } from '../core/raft/configuration.ts'
import type { Status } from '../core/raft/raft.ts'
import type { Entry } from '../core/raft/types.ts'
import { lostError } from './apply/proposals.ts'
import type { CatchUp } from './catch-up.ts'

/** Tracks a leader's pending membership change and leadership transfer. */
export class ClusterChanges {
  #reconfiguring: (PromiseWithResolvers<void> & { readonly target: TargetConfiguration }) | undefined
  #transferring: (PromiseWithResolvers<void> & { ticks: number }) | undefined
  #catchingUp: CatchUp | undefined
  /** The log index of the latest configuration. */
  #configured = 0

  get isCatchingUp(): boolean {
    return this.#catchingUp !== undefined
  }

  get isTransferring(): boolean {
    return this.#transferring !== undefined
  }

  /** Resolves once the target voters have caught up. */
  async caughtUp(catchUp: CatchUp, status: Status): Promise<void> {
    this.#catchingUp = catchUp
    catchUp.check(status)
    try {
      await catchUp.ended
    } finally {
      this.#catchingUp = undefined
    }
  }

  /** Resolves when a change that Raft has accepted is complete. */
  reconfigure(target: TargetConfiguration): Promise<void> {
    this.#reconfiguring = { ...Promise.withResolvers<void>(), target }
    return this.#reconfiguring.promise
  }

  /** Resolves when this node steps down for an accepted transfer. Rejects `ticks` after the latest call. */
  transfer(ticks: number): Promise<void> {
    this.#transferring ??= { ...Promise.withResolvers<void>(), ticks }
    this.#transferring.ticks = ticks
    return this.#transferring.promise
  }

  /** Notes entries being written. Returns whether they change the configuration. */
  written(entries: readonly Entry[]): boolean {
    const latest = entries.findLast(({ kind }) => kind === 'configuration')
    if (latest !== undefined) this.#configured = latest.index
    return latest !== undefined
  }

  tick(status: () => Status): void {
    this.#catchingUp?.tick(status())
    const transfer = this.#transferring
    if (transfer === undefined || --transfer.ticks > 0) return
    this.#transferring = undefined
    transfer.reject(
      new MeshError('ERR_TIMEOUT', 'The leadership transfer did not complete within an election timeout.')
    )
  }

  /** Checks for completion. Call it after processing Raft's output. */
  check(status: () => Status): void {
    this.#catchingUp?.check(status())
    const change = this.#reconfiguring
    if (change === undefined) return
    const { configuration, commit, role } = status()
    const done = !isJoint(configuration) && isTarget(configuration, change.target) && commit >= this.#configured
    if (!done && role === 'leader') return
    this.#reconfiguring = undefined
    if (done) change.resolve()
    else change.reject(lostError())
  }

  stepsDown(): void {
    this.#transferring?.resolve()
    this.#transferring = undefined
    this.#catchingUp?.stop(lostError())
  }

  stop(error: Error): void {
    this.#reconfiguring?.reject(error)
    this.#transferring?.reject(error)
    this.#catchingUp?.stop(error)
    this.#reconfiguring = this.#transferring = undefined
  }
}

function isTarget(now: TargetConfiguration, { voters, learners }: TargetConfiguration): boolean {
  return now.voters.join() === voters.join() && now.learners.join() === learners.join()
}
