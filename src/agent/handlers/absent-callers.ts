import { MeshError } from '../../../protocols/errors.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'

export interface SlotOwner {
  readonly concurrency: number
  isClosed(): boolean
  isQueued(call: ServedCall): boolean
}

/**
 * Bounds the slots of one handler that absent callers hold. A stream in either direction cannot end without its caller.
 * Such streams keep half of the slots while a reachable caller waits, and none while the agent closes.
 */
export class AbsentCallers {
  /** The call that was last queued. It stands for the whole queue, since absent callers add nothing to it. */
  latestQueued: ServedCall | undefined
  readonly #owner: SlotOwner
  readonly #calls = new Set<ServedCall>()

  constructor(owner: SlotOwner) {
    this.#owner = owner
  }

  readonly overdue = (call: ServedCall): void => {
    this.#calls.add(call)
    if (!this.#owner.isClosed() && !this.#holdsUpOthers()) return
    this.ended(call)
    const error = new MeshError(
      'ERR_LINK_CLOSED',
      `The caller was unreachable while agent "${call.target}" closed or needed the slot.`
    )
    call.interrupt?.(error, error)
  }

  ended(call: ServedCall): void {
    this.#calls.delete(call)
    if (this.latestQueued === call) this.latestQueued = undefined
  }

  #holdsUpOthers(): boolean {
    const waiting = this.latestQueued
    if (waiting === undefined || !this.#owner.isQueued(waiting) || waiting.link?.isSteady === false) return false
    for (const call of this.#calls) if (call.link?.isSuspended !== true) this.#calls.delete(call)
    return this.#calls.size > this.#owner.concurrency / 2
  }
}
