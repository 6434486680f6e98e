import type { Priority } from '../../protocols/envelope/message/message.ts'
import type { JobValueEvent } from '../contracts/types.ts'
import type { MailboxOverflow } from '../messaging/types.ts'

/** Events about the handlers, mailboxes and load of local agents. */
export type AgentEvent =
  | JobValueEvent
  /** A local agent's queue passed its high watermark, so its senders are being slowed. */
  | { kind: 'slow-consumer'; agent: string; queued: number }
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
  /** Messages spilled to disk before the last restart are now being handled. */
  | { kind: 'reclaimed'; agent: string; messages: number }
  /**
   * A handler on this node threw or rejected. `error` is the original value, which need not be an `Error`. `topic` is
   * set for a publication.
   */
  | { kind: 'handler-failed'; agent: string; type: string; topic?: string; id: string; attempt: number; error: unknown }
  /** A subscription with a handler has missed publications, and continues after them. `details` are those of `ERR_GAP`. */
  | { kind: 'subscription-gap'; owner: string; pattern: string; message: string; details: Record<string, unknown> }
  /** A subscription with a handler cannot read. It tries again unless it is `closed`. */
  | { kind: 'subscription-failed'; owner: string; pattern: string; code: string; message: string; closed: boolean }
  /** A handler is still running after its `ctx.signal` was aborted. `reason` says why it was aborted. */
  | { kind: 'handler-stuck'; agent: string; type: string; id: string; runningMs: number; reason: string }
  /**
   * Handlers of `agents` await each other's sends, requests or replicated jobs. `agent` is the first of them and runs on
   * this node. `keyed` is true if a message in the cycle waits for its `key`. `resolved` is true if a send was resolved
   * early to end the deadlock. One node emits it, once.
   */
  | { kind: 'send-cycle'; agent: string; agents: readonly string[]; keyed: boolean; resolved: boolean }
  /** A handler ran a step for a message that was sent without `durable: 'replicated'`. Emitted once per agent. */
  | { kind: 'step-not-stored'; agent: string; type: string; id: string; step: string }
  /** A placed agent became active on this node (`placed`), or its move from the node `from` to this one began or ended. */
  | { kind: 'placement-changed'; agent: string; change: 'placed' | 'moving' | 'moved'; from: string | undefined }
  /** The event loop was blocked for longer than `failureTimeout`, so peers may have declared this node dead. */
  | { kind: 'event-loop-blocked'; blockedMs: number; failureTimeout: number }
