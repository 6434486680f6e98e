/** Tracks a node's running asynchronous message handlers, so they can be aborted. */

import { MeshError } from '../../protocols/errors.ts'
import { IntrusiveSet } from '../base/core/intrusive-set.ts'
import type { ReceiveContext } from './context.ts'

/** The answer to a cancelled message. The code is final, so a total order moves on. */
export const CANCELLED: MeshError = new MeshError('ERR_TERMINATED', 'The sender cancelled the message.')

export class ActiveHandlers {
  readonly #contexts = new IntrusiveSet<ReceiveContext>()
  /** A message that is suspected of crashing workers is running. A node runs one at a time. */
  runsSuspect = false
  stopped = false

  add(context: ReceiveContext): void {
    this.#contexts.add(context)
  }

  delete(context: ReceiveContext): void {
    this.#contexts.delete(context)
  }

  /** Aborts the handlers whose sender's link has closed. The sender either retries or is gone. */
  orphaned(reason: MeshError): void {
    for (const context of this.#contexts.values()) if (context.inbound.orphaned) context.abort(reason)
  }

  /** Aborts the handlers whose messages were cancelled by their senders. */
  abortCancelled(): void {
    for (const context of this.#contexts.values()) {
      if (context.inbound.lease?.cancelled !== true) continue
      context.refuse(CANCELLED)
      context.abort(new MeshError('ERR_ABORTED', CANCELLED.message))
    }
  }

  /** Aborts all handlers because the node is stopping. */
  stop(reason: MeshError): void {
    this.stopped = true
    for (const context of this.#contexts.values()) {
      context.inbound.lease?.stop()
      context.abort(reason)
    }
  }

  /** Rejects unsettled messages after the node has stopped. Local senders have no closing link to tell them. */
  end(reason: MeshError): void {
    for (const context of this.#contexts.values()) context.refuse(reason)
  }
}
