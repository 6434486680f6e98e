import type { HyParViewMessage, Shuffle, ShuffleReply } from '../../../../protocols/hyparview/messages.ts'
import type { Random } from '../../../base/core/machine.ts'
import type { HyParViewOptions } from './options.ts'
import { Sample } from './sample.ts'

/**
 * HyParView's passive view: replacement peers, kept a random sample of the mesh by shuffles. It never contains a
 * neighbour.
 */
export class PassiveView {
  readonly #self: string
  readonly #options: HyParViewOptions
  readonly #active: Sample
  readonly #send: (to: string, message: HyParViewMessage) => void
  readonly #peers: Sample
  /** The peers sent in the outstanding shuffle. They are evicted first when the reply arrives. */
  #offered: readonly string[] | undefined

  constructor(
    self: string,
    options: HyParViewOptions,
    random: Random,
    active: Sample,
    send: (to: string, message: HyParViewMessage) => void
  ) {
    this.#self = self
    this.#options = options
    this.#active = active
    this.#send = send
    this.#peers = new Sample(random)
  }

  /** A random peer that is not excluded. */
  pick(excluded: readonly string[]): string | undefined {
    return this.#peers.pick(...excluded)
  }

  delete(peer: string): void {
    this.#peers.delete(peer)
  }

  /** Adds peers. If the view is full, evicts those in `given` first. */
  remember(peers: readonly string[], given: readonly string[] = []): void {
    const spare = [...given]
    for (const peer of peers) {
      if (peer === this.#self || this.#active.has(peer) || this.#peers.has(peer)) continue
      while (this.#peers.size >= this.#options.passiveView) this.#peers.delete(spare.pop() ?? this.#peers.pick()!)
      this.#peers.add(peer)
    }
  }

  shuffle(): void {
    const to = this.#active.pick()
    if (to === undefined) return
    const { shuffleActive, shufflePassive, activeWalk } = this.#options
    const offered = this.#peers.draw(shufflePassive)
    this.#offered = offered
    const peers = [this.#self, ...this.#active.draw(shuffleActive, to), ...offered]
    this.#send(to, { kind: 'shuffle', path: [this.#self], ttl: activeWalk, peers })
  }

  /**
   * Forwards or answers a shuffle. Our own walk length caps it whatever its TTL, because the next peer would blame us
   * for an overlong path.
   */
  shuffled(from: string, { path, ttl, peers }: Shuffle): void {
    const next = ttl > 1 && path.length < this.#options.activeWalk ? this.#active.pick(from, ...path) : undefined
    if (next !== undefined) {
      this.#send(next, { kind: 'shuffle', path: [...path, this.#self], ttl: ttl - 1, peers })
      return
    }
    const answer = this.#peers.draw(peers.length)
    const alone = this.#active.pick(from, ...path) === undefined
    this.#send(from, { kind: 'shuffle-reply', path: path.slice(0, -1), alone, peers: answer })
    this.remember(peers, answer)
  }

  /** Handles a shuffle reply. Returns true if our own walk hit a dead end, which suggests an island. */
  exchanged({ path, alone, peers }: ShuffleReply): boolean {
    const next = path.at(-1)
    if (next === undefined) {
      const offered = this.#offered
      this.#offered = undefined
      if (offered === undefined) return false
      this.remember(peers, offered)
      return alone
    }
    // Drop the reply if the previous hop is no longer a neighbour. The next shuffle makes up for it.
    if (this.#active.has(next)) this.#send(next, { kind: 'shuffle-reply', path: path.slice(0, -1), alone, peers })
    return false
  }

  [Symbol.iterator](): IterableIterator<string> {
    return this.#peers[Symbol.iterator]()
  }
}
