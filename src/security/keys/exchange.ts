import { MeshError } from '../../../protocols/errors.ts'
import { decodeKeysMessage, encodeKeysMessage } from '../../../protocols/keys/codec.ts'
import { KEYS, Kind, MAX_REVOCATIONS } from '../../../protocols/keys/constants.ts'
import type { Ask, KeysMessage } from '../../../protocols/keys/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Link, LinkHandler, Links } from '../../links/types.ts'
import { type ClockReading, clockOffset } from './core/clock-offset.ts'

export interface ExchangeComponents {
  readonly clock: Clock
  readonly links: Links
  /** The certificate of an agent that is here, once its keys will outlive the process. */
  readonly certificate: (agent: string, key: string | undefined) => Promise<Uint8Array | undefined>
  readonly revocations: () => { readonly fingerprint: number; readonly blobs: readonly Uint8Array[] }
  readonly revoked: (blobs: readonly Uint8Array[], from: string) => void
  /** ms that the peer's clock is ahead of ours, at least. */
  readonly measured: (peer: string, offset: number) => void
}

interface Asked {
  readonly peer: string
  readonly timer: Timer
  resolve(blob: Uint8Array | undefined): void
  reject(error: MeshError): void
}

/** ms for an answer. The specification's for any request. */
const TIMEOUT = 5_000
/** ms between two comparisons with one peer, and two lists for one that says to know others each time. A guess. */
const INTERVAL = 1_000
/** Certificates that one peer may ask for at a time; the rest is its own to ask again. A guess. */
const MAX_ANSWERED = 256

/** The driver of `protocols/keys`: what hosts ask each other about keys. */
export class KeysExchange implements LinkHandler {
  readonly protocol = KEYS
  readonly lanes = ['control'] as const
  readonly upkeep = true
  readonly #components: ExchangeComponents
  readonly #asked = new Map<number, Asked>()
  /** Our last comparison with each peer: wall-clock ms that it said, and monotonic ms. */
  readonly #compared = new Map<string, { asked: number; since: number }>()
  /** Monotonic ms when each peer was last sent all that we know. */
  readonly #listed = new Map<string, number>()
  readonly #answering = new Map<string, number>()
  #ask = 0

  constructor(components: ExchangeComponents) {
    this.#components = components
    components.links.register(this)
  }

  /** The certificate of an agent on a host, as that says; undefined where it has no such agent. `ERR_PEER_UNREACHABLE`, `ERR_TIMEOUT`. */
  ask(peer: string, agent: string, key?: string): Promise<Uint8Array | undefined> {
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array | undefined>()
    const ask = ++this.#ask
    const late = (): void =>
      this.#fail(ask, new MeshError('ERR_TIMEOUT', `no certificate from ${peer} within ${TIMEOUT} ms`))
    this.#asked.set(ask, { peer, resolve, reject, timer: this.#components.clock.after(TIMEOUT, late) })
    if (!this.#send(peer, { kind: 'ask', ask, agent, key })) this.#fail(ask, unreachable(peer))
    return promise
  }

  /** Finds out whether the peer knows the same revocations, and what time it has. */
  compare(peer: string): void {
    const { clock, revocations } = this.#components
    const since = clock.monotonic()
    if (since - (this.#compared.get(peer)?.since ?? Number.NEGATIVE_INFINITY) < INTERVAL) return
    const asked = Math.floor(clock.now())
    this.#compared.set(peer, { asked, since })
    this.#send(peer, { kind: 'compare', time: asked, fingerprint: revocations().fingerprint })
  }

  tell(peer: string, blobs: readonly Uint8Array[]): void {
    for (let i = 0; i < blobs.length; i += MAX_REVOCATIONS) {
      this.#send(peer, { kind: 'revocations', blobs: blobs.slice(i, i + MAX_REVOCATIONS) })
    }
  }

  disconnected(peer: string): void {
    this.#compared.delete(peer)
    this.#listed.delete(peer)
  }

  stop(): void {
    for (const ask of [...this.#asked.keys()]) this.#fail(ask, new MeshError('ERR_STOPPED', 'the node is stopped'))
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { peer } = link
    const message = decodeKeysMessage(kind, body)
    switch (message.kind) {
      case 'ask':
        void this.#answer(link, message)
        break
      case 'certificate': {
        const asked = this.#asked.get(message.ask)
        if (asked?.peer === peer) this.#take(message.ask)?.resolve(message.blob)
        break
      }
      case 'compare': {
        const { fingerprint } = this.#components.revocations()
        const time = Math.floor(this.#components.clock.now())
        say(link, { kind: 'compared', asked: message.time, time, fingerprint })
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
    if (link.direction === 'inbound') return
    for (const [ask, { peer }] of this.#asked) if (peer === link.peer) this.#fail(ask, unreachable(peer))
  }

  busy(link: Link): boolean {
    return link.direction === 'outbound' && [...this.#asked.values()].some(({ peer }) => peer === link.peer)
  }

  async #answer(link: Link, { ask, agent, key }: Ask): Promise<void> {
    const answering = this.#answering.get(link.peer) ?? 0
    if (answering >= MAX_ANSWERED) return
    this.#answering.set(link.peer, answering + 1)
    try {
      const blob = await this.#components.certificate(agent, key)
      say(link, { kind: 'certificate', ask, blob })
    } finally {
      const left = this.#answering.get(link.peer)! - 1
      if (left === 0) this.#answering.delete(link.peer)
      else this.#answering.set(link.peer, left)
    }
  }

  #compareWith(peer: string, theirs: number): void {
    const { fingerprint, blobs } = this.#components.revocations()
    const now = this.#components.clock.monotonic()
    if (theirs === fingerprint || now - (this.#listed.get(peer) ?? Number.NEGATIVE_INFINITY) < INTERVAL) return
    this.#listed.set(peer, now)
    this.tell(peer, blobs)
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
    try {
      return say(this.#components.links.to(peer, KEYS, 'control'), message)
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      return false
    }
  }

  #fail(ask: number, error: MeshError): void {
    this.#take(ask)?.reject(error)
  }

  #take(ask: number): Asked | undefined {
    const asked = this.#asked.get(ask)
    this.#asked.delete(ask)
    asked?.timer.cancel()
    return asked
  }
}

/** False where the link cannot take it: what matters is asked for again. */
function say(link: Link, message: KeysMessage): boolean {
  try {
    // A list of revocations may take MiBs.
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
