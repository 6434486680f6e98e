import { MeshError } from '../../protocols/errors.ts'
import type { IntrusiveSetMember } from '../base/core/intrusive-set.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { PublishResult } from '../messaging/types.ts'

/** Collects the acknowledgements of one publication and settles its result. */
export class PendingPublish implements IntrusiveSetMember {
  setIndex = -1
  readonly result: PublishResult
  readonly settled = Promise.withResolvers<PublishResult>()
  /** The error code to use on timeout. */
  late: 'ERR_TIMEOUT' | 'ERR_NO_QUORUM' = 'ERR_TIMEOUT'
  /** The number of subscriptions to reach. */
  wanted: number
  readonly #clock: Clock
  readonly #grace: number
  #left = 0
  #timer: Timer | undefined

  constructor(id: string, topic: string, wanted: number, clock: Clock, grace: number) {
    this.result = { id, topic, path: 'local', subscribers: 0, peers: [], acknowledged: true }
    this.wanted = wanted
    this.#clock = clock
    this.#grace = grace
    // The promise may reject before it is awaited.
    this.settled.promise.catch(() => {})
  }

  get met(): boolean {
    return this.result.subscribers >= this.wanted
  }

  /** Records that the message reached `local` subscriptions here and that `asked` answers are expected. */
  sent(self: string, local: number, path: PublishResult['path'], asked: number): void {
    this.result.path = path
    this.#left = asked
    if (local > 0) this.#add(self, local)
    this.#evaluate()
  }

  onAcknowledged(peer: string, subscribers: number, left: number): void {
    this.#left = left
    if (subscribers > 0) this.#add(peer, subscribers)
    this.#evaluate()
  }

  #add(peer: string, subscribers: number): void {
    this.result.subscribers += subscribers
    const known = this.result.peers.find((other) => other.peer === peer)
    if (known === undefined) this.result.peers.push({ peer, subscribers })
    else known.subscribers += subscribers
  }

  /** Once the target is met, a short grace period lets the remaining peers appear in the result. */
  #evaluate(): void {
    if (this.#left === 0 && this.met) this.settled.resolve(this.result)
    else if (this.#left === 0) {
      this.fail(
        'ERR_NO_RESPONDERS',
        `The publication to "${this.result.topic}" reached ${this.result.subscribers} of ${this.wanted} subscriptions.`
      )
    } else if (this.met) this.#timer ??= this.#clock.after(this.#grace, () => this.settled.resolve(this.result))
  }

  fail(
    code: 'ERR_NO_RESPONDERS' | 'ERR_TIMEOUT' | 'ERR_NO_QUORUM' | 'ERR_ABORTED' | 'ERR_STOPPED',
    message: string,
    cause?: unknown
  ): void {
    this.settled.reject(new MeshError(code, message, { cause, details: { evidence: this.result } }))
  }

  end(): void {
    this.#timer?.cancel()
  }
}
