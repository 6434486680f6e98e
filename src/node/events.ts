import type { Priority } from '../../protocols/envelope/message.ts'
import type { MailboxOverflow } from '../agent/types.ts'
import type { Reachability } from '../base/ports.ts'
import type { CausalEvent } from '../causality/driver.ts'
import type { GroupEvent } from '../consensus/events.ts'
import type { SequencerEvent } from '../consensus/total-order/sequencer.ts'
import type { WriteFailedEvent } from '../delivery/receiver/idempotent-receiver.ts'
import type { SequenceResetEvent } from '../delivery/sender/producer-sequences.ts'
import type { SchedulerEvent } from '../delivery/sender/scheduled-handoff.ts'
import type { GossipEvent } from '../gossip/types.ts'
import type { LinkEvent } from '../links/link-table.ts'
import type { DuplicateIdentityEvent } from '../membership/types.ts'
import type { OverlayEvent } from '../overlay/types.ts'
import type { PipelineEvent } from '../pipeline/port.ts'
import type { PubSubEvent } from '../pubsub/types.ts'
import type { CircuitEvent } from '../routing/core/circuit-breaker.ts'
import type { AuthorityEvent } from '../security/authorization/events.ts'
import type { KeyEvent } from '../security/keys/events.ts'
import type { PathChange } from '../selection/peer-paths.ts'
import type { StorageEvent } from '../storage/types.ts'
import type { CertificateEvent } from '../system/tls/certificates.ts'

/** An event from `node.events()`, distinguished by `kind`. `at` is its time in ms since the Unix epoch. */
export type NodeEvent = { at: number } & NodeEventBody

export type NodeEventBody =
  | { kind: 'peer-joined'; peer: string; name: string }
  | { kind: 'peer-left'; peer: string; name: string; reason: string }
  | { kind: 'peer-suspect'; peer: string; name: string }
  /** With `nat`: the addresses at which peers could dial this node. If there are none, it is reached through relays. */
  | ({ kind: 'reachability' } & Reachability)
  /** No bootstrap address could be reached; the node keeps trying. */
  | { kind: 'bootstrap-failed'; code: string; message: string }
  | AgentChange
  /** A local agent's queue passed its high watermark, so its senders are being slowed. */
  | { kind: 'slow-consumer'; agent: string; queued: number }
  /** At-most-once messages were lost on this node. `code` and `message` give the reason. */
  | { kind: 'dropped'; agent: string; peer: string; code: string; message: string; count: number }
  /**
   * A mailbox was full. Its overflow strategy was applied to `count` messages, or they were rejected if that was
   * impossible. Emitted immediately, then at most once a second per agent, strategy and peer.
   */
  | {
      kind: 'overflow'
      agent: string
      strategy: MailboxOverflow
      count: number
      reason: string
      peer: string
      owner?: undefined
    }
  /**
   * Messages or requests were rejected because this node or their handler was overloaded. Rate-limited like `overflow`.
   */
  | { kind: 'shed'; agent: string; priority: Priority; count: number; peer: string }
  /**
   * Messages or requests were rejected for lacking required signing, authentication or encryption. Rate-limited like
   * `overflow`.
   */
  | { kind: 'unprotected'; peer: string; agent: string; type: string; lacks: string; count: number }
  /** Messages spilled to disk before the last restart are now being handled. */
  | { kind: 'reclaimed'; agent: string; messages: number }
  /** An accepted message failed permanently. If `kept`, it is in `node.deadLetters` under `id`. */
  | { kind: 'dead-letter'; id: string; agent: string; code: string; message: string; attempts: number; kept: boolean }
  /** The oldest dead letter was evicted because `limits.deadLetters` was reached. */
  | { kind: 'dead-letter-dropped'; id: string; agent: string; reason: 'full' }
  /** Caller-supplied ids were evicted early because `limits.sentIds` was reached. */
  | { kind: 'ids-forgotten'; count: number }
  /** A stored message cannot be decoded. It remains in the store. */
  | { kind: 'record-unreadable'; record: string; code: string; message: string }
  /** A handler on this node threw or rejected. `error` is the original value, which need not be an `Error`. */
  | { kind: 'handler-failed'; agent: string; type: string; id: string; attempt: number; error: unknown }
  /** A handler is still running after its `ctx.signal` was aborted. `reason` says why it was aborted. */
  | { kind: 'handler-stuck'; agent: string; type: string; id: string; runningMs: number; reason: string }
  /** The event loop was blocked for longer than `failureTimeout`, so peers may have declared this node dead. */
  | { kind: 'event-loop-blocked'; blockedMs: number; failureTimeout: number }
  | SequenceResetEvent
  | DuplicateIdentityEvent
  | WriteFailedEvent
  | LinkEvent
  | OverlayEvent
  /** A message was delivered without a causal dependency that did not arrive in time. */
  | CausalEvent
  | SequencerEvent
  | SchedulerEvent
  | CircuitEvent
  | PathChange
  | PubSubEvent
  | GossipEvent
  | PipelineEvent
  | StorageEvent
  | CertificateEvent
  | GroupEvent
  | AuthorityEvent
  | KeyEvent

/** An agent instance registered, went away or moved to another node. */
export type AgentChange =
  | { kind: 'agent-up' | 'agent-down'; name: string; instance: string; peer: string }
  /** Follows `agent-up` if the name has had no instance since it went down on the node `from`. */
  | { kind: 'agent-moved'; name: string; instance: string; peer: string; from: string }

export function isAgentChange(event: NodeEvent): event is AgentChange & { at: number } {
  return event.kind === 'agent-up' || event.kind === 'agent-down' || event.kind === 'agent-moved'
}

/** Maximum events buffered per reader. The oldest are dropped first. */
const KEPT = 1024

/** Broadcasts events to any number of async iterators. Each sees the events emitted after it was created. */
export class EventHub<T> {
  readonly #readers = new Set<{ push(event: T): void; close(): void }>()
  readonly #backlog: T[] = []
  #collecting: boolean
  #closed = false

  /** With `backlog`, events emitted before `endBacklog()` are kept for the first reader that has no filter. */
  constructor({ backlog = false }: { backlog?: boolean } = {}) {
    this.#collecting = backlog
  }

  endBacklog(): void {
    this.#collecting = false
  }

  emit(event: T): void {
    if (this.#collecting && this.#backlog.length < KEPT) this.#backlog.push(event)
    for (const reader of this.#readers) reader.push(event)
  }

  /** Yields matching events until the hub closes, the loop is left or the signal aborts. */
  read<S extends T = T>(signal?: AbortSignal, wanted?: (event: T) => event is S): AsyncIterableIterator<S> {
    const abort = (): void => reader.close()
    const reader = new EventReader<S>(() => {
      this.#readers.delete(filtered)
      signal?.removeEventListener('abort', abort)
    })
    const filtered = {
      push: (event: T) => {
        if (wanted === undefined || wanted(event)) reader.push(event as S)
      },
      close: () => reader.close()
    }
    if (wanted === undefined && !signal?.aborted) {
      this.endBacklog()
      for (const event of this.#backlog.splice(0)) filtered.push(event)
    }
    if (this.#closed || signal?.aborted) reader.close()
    else {
      this.#readers.add(filtered)
      signal?.addEventListener('abort', abort, { once: true })
    }
    return reader
  }

  close(): void {
    this.#closed = true
    for (const reader of this.#readers) reader.close()
  }
}

class EventReader<T> implements AsyncIterableIterator<T> {
  readonly #left: () => void
  readonly #events: T[] = []
  /** Pending `next()` calls, oldest first. */
  readonly #waiting: ((result: IteratorResult<T>) => void)[] = []
  #closed = false

  constructor(left: () => void) {
    this.#left = left
  }

  push(event: T): void {
    const waiting = this.#waiting.shift()
    if (waiting !== undefined) {
      waiting({ done: false, value: event })
      return
    }
    if (this.#events.length >= KEPT) this.#events.shift()
    this.#events.push(event)
  }

  next(): Promise<IteratorResult<T>> {
    const event = this.#events.shift()
    if (event !== undefined) return Promise.resolve({ done: false, value: event })
    if (this.#closed) return Promise.resolve({ done: true, value: undefined })
    return new Promise((resolve) => {
      this.#waiting.push(resolve)
    })
  }

  return(): Promise<IteratorResult<T>> {
    this.close()
    this.#events.length = 0
    return Promise.resolve({ done: true, value: undefined })
  }

  close(): void {
    this.#closed = true
    this.#left()
    for (const waiting of this.#waiting.splice(0)) waiting({ done: true, value: undefined })
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}
