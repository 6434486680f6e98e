/** Driver of `protocols/keys`: fetches certificates, and compares revocations and clocks with peers. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeKeysMessage, encodeKeysMessage } from '../../../protocols/keys/codec.ts'
import { KEYS, Kind, MAX_REVOCATIONS } from '../../../protocols/keys/constants.ts'
import type { Ask, KeysMessage } from '../../../protocols/keys/messages.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'
import type { Clock } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import { PendingCalls } from '../../links/pending-calls.ts'
import type { Link, LinkHandler, Links } from '../../links/types.ts'
import { type ClockReading, clockOffset } from './core/clock-offset.ts'
import type { RevocationList } from './core/revocations.ts'

export interface ExchangeComponents {
  readonly clock: Clock
  readonly links: Links
  /** Tolerated clock difference in ms. */
  readonly clockSkew: number
  /** Resolves with a local agent's certificate once its keys are stored. */
  readonly certificate: (agent: string, key: string | undefined) => Promise<Uint8Array | undefined>
  readonly revocations: () => RevocationList
  readonly revoked: (blobs: readonly Uint8Array[], from: string) => void
  /** Receives a lower bound on the peer's clock offset, in ms. */
  readonly measured: (peer: string, offset: number) => void
}

const TIMEOUT_MS = 5_000
/** Minimum time between comparisons with one peer, and between full lists sent to it. */
const MIN_INTERVAL_MS = 1_000
/** Minimum time between checks of one suspect clock. It also keeps two peers from prompting each other in a loop. */
const CLOCK_CHECK_INTERVAL_MS = 30_000
/** Concurrent certificate requests per peer. Further requests are dropped. */
const MAX_CONCURRENT_REQUESTS = 256

export class KeysExchange implements LinkHandler {
  readonly protocol = KEYS
  readonly lanes = ['control'] as const
  readonly upkeep = true
  readonly #components: ExchangeComponents
  readonly #asked: PendingCalls<string, Uint8Array | undefined>
  /** Wall-clock and monotonic start times of the last comparison with each peer. */
  readonly #compared = new Map<string, { asked: number; since: number }>()
  /** Monotonic time at which each peer was last sent the full list. */
  readonly #listed = new Map<string, number>()
  /** Monotonic time of each peer's last `checkClock`. */
  readonly #clockChecked = new Map<string, number>()
  readonly #answering = new Shares()

  constructor(components: ExchangeComponents) {
    this.#components = components
    this.#asked = new PendingCalls(components.clock)
    components.links.register(this)
  }

  /**
   * Fetches an unverified certificate, or undefined if there is none. Rejects with `ERR_PEER_UNREACHABLE` or
   * `ERR_TIMEOUT`.
   */
  ask(peer: string, agent: string, key?: string): Promise<Uint8Array | undefined> {
    const late = (): MeshError => new MeshError('ERR_TIMEOUT', `no certificate from ${peer} within ${TIMEOUT_MS} ms`)
    const link = this.#linkTo(peer)
    const { id, promise, reject } = this.#asked.add(peer, undefined, { timeout: TIMEOUT_MS, link, late })
    if (!this.#send(peer, { kind: 'ask', ask: id, agent, key })) reject(unreachable(peer))
    return promise
  }

  /** Compares revocation fingerprints and clocks with a peer. */
  compare(peer: string): void {
    const last = this.#compared.get(peer)?.since ?? Number.NEGATIVE_INFINITY
    if (this.#components.clock.monotonic() - last >= MIN_INTERVAL_MS) this.#sendComparison(peer)
  }

  /** Measures a clock that seems wrong. A timestamp alone proves nothing, because it may have been delayed. */
  checkClock(peer: string): void {
    const now = this.#components.clock.monotonic()
    if (now - (this.#clockChecked.get(peer) ?? Number.NEGATIVE_INFINITY) < CLOCK_CHECK_INTERVAL_MS) return
    this.#clockChecked.set(peer, now)
    this.#sendComparison(peer)
  }

  #sendComparison(peer: string): void {
    const { clock, revocations } = this.#components
    const since = clock.monotonic()
    const asked = Math.floor(clock.now())
    this.#compared.set(peer, { asked, since })
    this.#send(peer, { kind: 'compare', time: asked, fingerprint: revocations().fingerprint })
  }

  sendRevocations(peer: string, blobs: readonly Uint8Array[]): void {
    for (let i = 0; i < blobs.length; i += MAX_REVOCATIONS) {
      this.#send(peer, { kind: 'revocations', blobs: blobs.slice(i, i + MAX_REVOCATIONS) })
    }
  }

  disconnected(peer: string): void {
    this.#compared.delete(peer)
    this.#listed.delete(peer)
    this.#clockChecked.delete(peer)
  }

  stop(): void {
    this.#asked.failAll(stoppedError)
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { peer } = link
    const message = decodeKeysMessage(kind, body)
    switch (message.kind) {
      case 'ask':
        void this.#answer(link, message)
        break
      case 'certificate':
        this.#asked.get(peer, message.ask)?.resolve(message.blob)
        break
      case 'compare': {
        const { fingerprint } = this.#components.revocations()
        const time = Math.floor(this.#components.clock.now())
        trySend(link, { kind: 'compared', asked: message.time, time, fingerprint })
        if (Math.abs(message.time - time) > this.#components.clockSkew) this.checkClock(peer)
        this.#compareWith(peer, message.fingerprint)
        break
      }
      case 'compared':
        this.#measure(peer, message)
        this.#compareWith(peer, message.fingerprint)
        break
      case 'revocations':
        this.#components.revoked(message.blobs, peer)
        break
    }
  }

  closed(link: Link): void {
    if (link.direction === 'outbound') this.#asked.fail(link.peer, () => unreachable(link.peer))
  }

  busy(link: Link): boolean {
    return link.direction === 'outbound' && this.#asked.has(link.peer)
  }

  async #answer(link: Link, { ask, agent, key }: Ask): Promise<void> {
    if (this.#answering.of(link.peer) >= MAX_CONCURRENT_REQUESTS) return
    this.#answering.add(link.peer, 1)
    try {
      const blob = await this.#components.certificate(agent, key)
      trySend(link, { kind: 'certificate', ask, blob })
    } finally {
      this.#answering.add(link.peer, -1)
    }
  }

  #compareWith(peer: string, theirs: number): void {
    const list = this.#components.revocations()
    const now = this.#components.clock.monotonic()
    if (theirs === list.fingerprint || now - (this.#listed.get(peer) ?? Number.NEGATIVE_INFINITY) < MIN_INTERVAL_MS)
      return
    // The fingerprints differ for as long as an earlier list travels.
    if (this.#listed.has(peer) && now - this.#components.links.movedAt(peer, KEYS) < TIMEOUT_MS) return
    this.#listed.set(peer, now)
    const blobs = Array.from(list, ({ blob }) => blob)
    this.sendRevocations(peer, blobs)
  }

  #measure(peer: string, { asked, time: theirs }: { asked: number; time: number }): void {
    const compared = this.#compared.get(peer)
    if (compared?.asked !== asked) return
    compared.asked = Number.NaN
    const { clock, measured } = this.#components
    const reading: ClockReading = {
      asked,
      theirs,
      answered: clock.now(),
      roundTrip: clock.monotonic() - compared.since
    }
    measured(peer, clockOffset(reading))
  }

  #send(peer: string, message: KeysMessage): boolean {
    const link = this.#linkTo(peer)
    return link !== undefined && trySend(link, message)
  }

  #linkTo(peer: string): Link | undefined {
    try {
      return this.#components.links.to(peer, KEYS, 'control')
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      return undefined
    }
  }
}

/** Returns false if the link rejects the frame. Requests and comparisons are repeated later. */
function trySend(link: Link, message: KeysMessage): boolean {
  try {
    // A revocation list can be several MiB, too large for the urgent queue.
    if (message.kind === 'revocations') link.sendInOrder(Kind.revocations, encodeKeysMessage(message))
    else link.send(Kind[message.kind], encodeKeysMessage(message), false)
    return true
  } catch (error) {
    if (!(error instanceof MeshError)) throw error
    return false
  }
}

function unreachable(peer: string): MeshError {
  return new MeshError('ERR_PEER_UNREACHABLE', `${peer} cannot be asked for a certificate`, { details: { peer } })
}
