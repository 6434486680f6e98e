/** Tracks a node's running asynchronous handlers, so they can be aborted and monitored. */

import type { Message } from '../../protocols/envelope/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { IntrusiveSet, type IntrusiveSetMember } from '../base/core/intrusive-set.ts'
import type { ReceiveContext } from './context.ts'
import type { SendingRun } from './cycles/send-tracker.ts'
import type { RunOwner } from './job.ts'

/** The answer to a cancelled message. The code is final, so a total order moves on. */
export const CANCELLED: MeshError = new MeshError('ERR_TERMINATED', 'The sender cancelled the message.')

/** A run of a request handler. */
export interface ActiveCall extends IntrusiveSetMember, SendingRun {
  readonly message: Message
  readonly owner: RunOwner
  /** Monotonic ms. Set once the run continues asynchronously. */
  startedAt: number | undefined
  /** In the phase `reply` the handler has returned, and its value waits for the client to read. */
  phase: 'handler' | 'stream' | 'reply'
  readonly call: { readonly streamed?: boolean | undefined }
}

export class ActiveHandlers {
  readonly calls: IntrusiveSet<ActiveCall> = new IntrusiveSet()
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

  /** Every run that has not ended. */
  all(): (ReceiveContext | ActiveCall)[] {
    return [...this.#contexts.values(), ...this.calls.values()]
  }

  /** The handlers that have not returned. Streams are left out, because they may be endless. */
  *runs(): Iterable<{ owner: RunOwner; startedAt: number }> {
    for (const { owner, startedAt } of this.#contexts.values()) yield { owner: owner!, startedAt: startedAt! }
    for (const { owner, startedAt, phase, call } of this.calls.values()) {
      if (phase === 'handler' && call.streamed !== true) yield { owner, startedAt: startedAt! }
    }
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
