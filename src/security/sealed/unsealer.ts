import { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { decodeProtection } from '../../../protocols/sealed/protection.ts'
import { Protection } from '../../../protocols/secure-channel/constants.ts'
import { describeProtection } from '../../base/core/protection.ts'
import type { Clock } from '../../base/ports.ts'
import { agentOf, authorOf } from '../../messaging/source.ts'
import type { ProtectionPolicy } from '../core/policy.ts'
import type { RefusalReason } from './core/refusal.ts'
import { KeyLoss } from './key-loss.ts'
import { KeyWaiter } from './key-waiter.ts'
import type { Author, Opener } from './opener.ts'

export interface UnsealerComponents {
  readonly clock: Clock
  readonly opener: Pick<Opener, 'open' | 'reveal'>
  readonly policy: ProtectionPolicy
  readonly refused: (peer: string, reason: RefusalReason) => void
  /** How long a publisher has left key requests unanswered, in ms. */
  readonly silentFor: (peer: string) => number
  /** True until a publisher is known to be gone, or has not answered for longer than an outage may last. */
  readonly mayAnswer?: (peer: string) => boolean
  /** The maximum age of publication log entries, in ms. */
  readonly retention: number
}

export interface OpenOptions {
  /** A key that expired after this wall-clock time still verifies the message. The default suits live traffic. */
  readonly backlogSince?: number | undefined
  /** Checks the access rules again, once the signing key is verified. It reports a denial itself. */
  readonly mayDeliver?: ((message: Message, publisher: string) => boolean) | undefined
}

/** After this long without an answer, a publisher counts as gone. Queue groups wait as long for a member. */
const GONE_AFTER_MS = 600_000
const OUTAGE_POLL_MS = 250

/** Verifies and decrypts publications and rumours, and rejects those that lack the required protection. */
export class Unsealer {
  readonly #components: UnsealerComponents
  readonly #waiter: KeyWaiter
  /** Messages being opened, with their publishers. */
  readonly #opening = new Map<Promise<unknown>, string>()
  /** The messages that have been reported because their keys did not arrive. */
  readonly #unreachable = new WeakSet<WireMessage>()

  constructor(components: UnsealerComponents) {
    this.#components = components
    this.#waiter = new KeyWaiter(components.clock)
  }

  /** Whether the message needs opening or a policy check. */
  concerns(message: Message): boolean {
    return (
      !this.#components.policy.empty ||
      (message instanceof WireMessage && message.declaredSecurity?.proof !== undefined)
    )
  }

  /** Decrypts one of this node's own publications in place, for its dead letter. */
  reveal(message: WireMessage): void {
    this.#components.opener.reveal(message, authorOf(message.source))
  }

  /** Fetches the keys for a publisher's unread messages while it can still be asked. Never rejects. */
  prefetch(peer: string, unread: Iterable<[reader: string, message: Message]>): Promise<unknown> {
    const pending = [...this.#opening].flatMap(([opening, publisher]) => (publisher === peer ? [opening] : []))
    for (const [reader, message] of unread) {
      if (!(message instanceof WireMessage) || message.declaredSecurity?.proof === undefined) continue
      pending.push(this.#open(message, reader, { peer, agent: agentOf(message.source) }))
    }
    return Promise.allSettled(pending)
  }

  /** Whether the publisher has been silent for so long that its messages must be reported as missing. */
  isGone(peer: string): boolean {
    return this.#components.silentFor(peer) >= GONE_AFTER_MS
  }

  /** Whether a protected message is so old that its publisher's log would have dropped it. */
  isPastRetention(message: WireMessage): boolean {
    const { clock, retention } = this.#components
    return clock.now() - decodeProtection(message.declaredSecurity!.proof!).time >= retention
  }

  #open(message: WireMessage, reader: string, author: Author, backlogSince?: number): Promise<MeshError | undefined> {
    const opening = this.#components.opener.open(message, reader, author, backlogSince)
    const done = (): boolean => this.#opening.delete(opening)
    this.#opening.set(opening, author.peer)
    opening.then(done, done)
    return opening
  }

  /**
   * Resolves with undefined on success, or with the reason for refusal. Never rejects. A message whose signature can no
   * longer be verified passes as unsigned, unless the policy or the access rules depend on the signature.
   */
  async open(
    message: WireMessage,
    reader: string,
    author: Author,
    { backlogSince, mayDeliver }: OpenOptions = {}
  ): Promise<MeshError | undefined> {
    const { policy } = this.#components
    try {
      const isProtected = message.declaredSecurity?.proof !== undefined
      const unverified = isProtected ? await this.#open(message, reader, author, backlogSince) : undefined
      const lacks = policy.demands(message.type, message.routing?.topic ?? '') & ~(message.proven?.protection ?? 0)
      if (lacks === 0 && mayDeliver?.(message, author.peer) !== false) return undefined
      if (unverified !== undefined && (lacks & Protection.encrypted) === 0) throw unverified
      if (lacks === 0) return new MeshError('ERR_FORBIDDEN', `${author.agent} of ${author.peer} may not publish this`)
      throw new MeshError(
        'ERR_UNTRUSTED',
        `a message of type ${message.type} must be ${describeProtection(lacks)}, and is not`
      )
    } catch (error) {
      const refusal =
        error instanceof MeshError ? error : new MeshError('ERR_MALFORMED', 'unreadable', { cause: error })
      this.#report(message, author, refusal)
      return refusal
    }
  }

  /**
   * Like `open`, but waits only seconds, so that an unresponsive host does not block other publishers. `isKept` marks a
   * message that would be retried: it is opened with cached keys even if the host's wait budget is spent.
   */
  openWithinBudget(
    message: WireMessage,
    reader: string,
    author: Author,
    isKept = false,
    options?: OpenOptions
  ): Promise<MeshError | undefined> {
    const { peer } = author
    return this.#waiter.with(
      peer,
      () => this.open(message, reader, author, options),
      () => lateError(peer),
      isKept
    )
  }

  /**
   * Like `open`, but waits only while the publisher may answer and `mayWait` is true. It needs no evidence of an outage,
   * because an outage can begin before this node has a connection or a link with the publisher.
   */
  async openDuringOutage(
    message: WireMessage,
    reader: string,
    author: Author,
    options: OpenOptions,
    mayWait: () => boolean
  ): Promise<MeshError | undefined> {
    const { clock, mayAnswer } = this.#components
    let opening: Promise<MeshError | undefined> | undefined
    while (mayAnswer?.(author.peer) && mayWait()) {
      opening ??= this.open(message, reader, author, options)
      const pause = Promise.withResolvers<'pending'>()
      const timer = clock.after(OUTAGE_POLL_MS, () => pause.resolve('pending'))
      const refusal = await Promise.race([opening, pause.promise])
      timer.cancel()
      if (refusal === 'pending') continue
      if (refusal?.code !== 'ERR_PEER_UNREACHABLE') return refusal
      opening = undefined
    }
    const late = lateError(author.peer)
    // The key may still arrive, so no failed request would report this loss.
    this.#report(message, author, late)
    return late
  }

  #report(message: WireMessage, { peer }: Author, refusal: MeshError): void {
    if (refusal.code === 'ERR_PEER_UNREACHABLE') {
      if (this.#unreachable.has(message)) return
      this.#unreachable.add(message)
    }
    this.#components.refused(peer, reasonOf(refusal))
  }
}

function lateError(peer: string): MeshError {
  return new MeshError('ERR_PEER_UNREACHABLE', `${peer} did not supply its keys in time`, { details: { peer } })
}

function reasonOf(refusal: MeshError): RefusalReason {
  if (refusal instanceof KeyLoss && refusal.reason !== 'unreachable') return refusal.reason
  return REASONS[refusal.code] ?? 'sealed'
}

const REASONS: Readonly<Record<string, RefusalReason>> = {
  ERR_UNTRUSTED: 'forged',
  ERR_MALFORMED: 'malformed',
  ERR_MESSAGE_TOO_LARGE: 'too-large'
}
