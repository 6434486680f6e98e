/** A publication on its way through the publisher. */

import { copyFrom } from '../../../protocols/envelope/bytes/copy.ts'
import { type Head, join, joinedLength, type SplitMessage } from '../../../protocols/envelope/header/head.ts'
import type { PublishResult } from '../../messaging/types.ts'

/** The senders that take publications. `push` and `local-cursors` need the sequence number that `log` assigns. */
export type WayName = 'log' | 'direct' | 'broadcast' | 'push' | 'local-cursors' | 'queue' | 'local'

/** The acknowledgement token for at-most-once receivers. */
export interface Tokens {
  once: number
  /** Sets the token when the publication is dispatched, because its receivers may change while it waits. */
  assign?(): void
}

/** An encoded publication. One object carries it through all ways and collects the result, so submit it only once. */
export class Publication {
  readonly topic: string
  /** Set once it has to wait or awaits acknowledgements, if a subscription's handler has made it. */
  isFromHandler = false
  /** Set for a totally ordered publication, which the subscriptions outside queue groups read from its consensus group. */
  isForQueues = false
  readonly head: Head | undefined
  /** What follows `head`. It may be borrowed, so a way that reads it must copy it before `add` returns. */
  rest: Uint8Array
  /** Whether it is causally ordered. */
  readonly ordered: boolean
  /** Restricts it to these ways. Use a constant, because restricted routes are cached by identity. */
  ways: readonly WayName[] | undefined
  /** Set if the node had not joined the mesh. It waits for any join, during the wait for the first, or no longer. */
  awaitsJoin: 'always' | 'first' | 'over' | undefined
  /** Set if receivers must acknowledge it. */
  tokens: Tokens | undefined
  /** The encoded causal stamp, which all copies share. */
  stamp: Uint8Array | undefined
  /** The sequence number in `stamp`, or 0. */
  causalNumber = 0
  path: PublishResult['path'] = 'local'
  /** The number of local subscriptions reached. */
  local = 0
  /** The number of known remote subscriptions. */
  remote = 0
  /** Queue groups whose backlog took it. */
  groups = 0
  /** The sequence number in this node's log, or 0 if it was not logged. */
  sequence = 0
  #borrowed: boolean
  #bytes: Uint8Array | undefined

  constructor(topic: string, { head, rest, borrowed = false }: SplitMessage, ordered: boolean) {
    this.topic = topic
    this.head = head
    this.rest = rest
    this.ordered = ordered
    this.#borrowed = borrowed
  }

  /** Makes `rest` outlive the current call of `publish`, and returns it. */
  keep(): Uint8Array {
    if (this.#borrowed) this.rest = copyFrom(this.rest, 0)
    this.#borrowed = false
    return this.rest
  }

  /** The length of `bytes`. */
  get size(): number {
    return joinedLength(this.head, this.rest)
  }

  /** The whole message. The first read copies it, and must happen before `add` returns. */
  get bytes(): Uint8Array {
    return (this.#bytes ??= join(this.head, this.rest))
  }
}
