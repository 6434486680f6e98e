import { MeshError } from '../../protocols/errors.ts'
import { Roster } from '../core/delivery/roster.ts'
import type { ReceiveContext } from './context.ts'

/** The answer to a cancelled message. The code is final, so a total order moves on. */
export const CANCELLED: MeshError = new MeshError('ERR_TERMINATED', 'The sender cancelled the message.')

/** The messages of a node whose handlers go on after their call: who hears when nobody waits for them any longer. */
export class Handling {
  readonly #contexts = new Roster<ReceiveContext>()
  /** A message that is suspected of crashing workers is running. A node runs one at a time. */
  runsSuspect = false
  stopped = false

  add(context: ReceiveContext): void {
    this.#contexts.add(context)
  }

  delete(context: ReceiveContext): void {
    this.#contexts.delete(context)
  }

  /** A link closed: whoever sent over it tries again elsewhere, or is gone. */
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

  /** The node stops and waits for nobody. */
  stop(reason: MeshError): void {
    this.stopped = true
    for (const context of this.#contexts.values()) {
      context.inbound.lease?.stop()
      context.abort(reason)
    }
  }

  /** The node has stopped. Who sent from another host hears that from its link; agents of this one hear it so. */
  end(reason: MeshError): void {
    for (const context of this.#contexts.values()) context.refuse(reason)
  }
}
