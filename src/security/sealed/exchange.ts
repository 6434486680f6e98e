/** Driver of `protocols/sealed`: requests and serves group keys and certificates, with retries. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeSealedMessage, encodeSealedMessage } from '../../../protocols/sealed/codec.ts'
import { Kind, SEALED } from '../../../protocols/sealed/constants.ts'
import type {
  Certificate,
  KeyAnswer,
  KeyAsk,
  KeyRefusal,
  Leave,
  Left,
  SealedMessage,
  Who
} from '../../../protocols/sealed/messages.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'
import type { Clock } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import { Wakeup } from '../../base/wakeup.ts'
import { PendingCalls } from '../../links/pending-calls.ts'
import type { Link, LinkHandler, Links } from '../../links/types.ts'
import { type CallEffect, type CallInput, RetryingCalls } from './core/retrying-calls.ts'

type Without<M> = M extends SealedMessage ? Omit<M, 'ask'> : never
export type SealedRequest = Without<KeyAsk | Leave | Who>
export type SealedResponse = Without<KeyAnswer | KeyRefusal | Left | Certificate>

export interface ExchangeComponents {
  readonly clock: Clock
  readonly links: Links
  /** A rejection is sent to the peer. `ERR_LIMIT` sends nothing, so that the peer retries. */
  readonly answer: (peer: string, question: SealedRequest) => Promise<SealedResponse>
}

interface PendingRequest {
  readonly question: SealedRequest
  /** Monotonic ms. */
  readonly askedAt: number
  /** The last transmission. */
  sent?: { readonly link: Link; readonly at: number }
}

/** Concurrent requests per peer, each of which may cost a 2 ms key agreement. The peer retries any excess. */
const MAX_CONCURRENT_REQUESTS = 64
/** The least wait for an answer on a link that lives. It exceeds the round trip over a satellite. */
const MIN_ANSWER_MS = 1_000

/** The code that a peer gave for refusing a request, if the error is such a refusal. */
export function refusalCodeOf(error: unknown): unknown {
  return error instanceof MeshError ? error.details?.['refusal'] : undefined
}

export class SealedExchange implements LinkHandler {
  readonly protocol = SEALED
  readonly lanes = ['control'] as const
  readonly resumable = true
  readonly #components: ExchangeComponents
  /** Decides when requests are repeated and given up, with one timer for all. */
  readonly #retries = new RetryingCalls()
  readonly #wakeup: Wakeup
  readonly #asked: PendingCalls<string, SealedResponse, PendingRequest>
  readonly #answering = new Shares()
  /** When the first request that timed out was sent, for each peer that has not been heard from since. */
  readonly #silentSince = new BoundedMap<string, number>(MAX_TRACKED_PEERS)

  constructor(components: ExchangeComponents) {
    this.#components = components
    this.#asked = new PendingCalls(components.clock)
    this.#wakeup = new Wakeup(
      components.clock,
      () => this.#retries.due,
      () => this.#handle({ kind: 'wake' })
    )
    components.links.register(this)
  }

  /**
   * Rejects with `ERR_FORBIDDEN` if the peer refuses, or `ERR_PEER_UNREACHABLE` after `timeoutMs` ms without an answer.
   */
  ask(peer: string, question: SealedRequest, timeoutMs: number): Promise<SealedResponse> {
    const { id, promise } = this.#asked.add(peer, { question, askedAt: this.#components.clock.monotonic() }, {})
    this.#handle({ kind: 'call', call: id, peer, timeoutMs })
    return promise
  }

  /** How long the peer has left requests unanswered, in ms. It is 0 until a request times out. */
  silentFor(peer: string): number {
    const since = this.#silentSince.get(peer)
    return since === undefined ? 0 : this.#components.clock.monotonic() - since
  }

  /** Unlike `silentFor`, this counts from the first request, and starts again after a time without requests. */
  unansweredFor(peer: string): number {
    return this.#retries.unansweredFor(peer, this.#components.clock.monotonic())
  }

  reachable(peer: string): void {
    this.#silentSince.delete(peer)
    if (this.#asked.has(peer)) this.#handle({ kind: 'reachable', peer })
  }

  stop(): void {
    this.#asked.failAll(stoppedError)
    this.#wakeup.stop()
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeSealedMessage(kind, body)
    this.#silentSince.delete(link.peer)
    if (message.kind === 'ask' || message.kind === 'leave' || message.kind === 'who') void this.#answer(link, message)
    else this.#take(link.peer, message)
  }

  #take(peer: string, answer: KeyAnswer | KeyRefusal | Left | Certificate): void {
    const call = this.#asked.get(peer, answer.ask)
    if (call === undefined) return
    this.#handle({ kind: 'answered', call: call.id })
    if (answer.kind !== 'refusal') call.resolve(answer)
    else call.reject(new MeshError('ERR_FORBIDDEN', answer.message, { details: { refusal: answer.code } }))
  }

  async #answer(link: Link, { ask, ...question }: KeyAsk | Leave | Who): Promise<void> {
    const { peer } = link
    if (this.#answering.of(peer) >= MAX_CONCURRENT_REQUESTS) return
    this.#answering.add(peer, 1)
    try {
      const answer = await this.#components.answer(peer, question as SealedRequest)
      send(link, { ...answer, ask } as SealedMessage)
    } catch (error) {
      const { code = 'ERR_UNTRUSTED', message } = error as MeshError
      if (code !== 'ERR_LIMIT') send(link, { kind: 'refusal', ask, code, message })
    } finally {
      this.#answering.add(peer, -1)
    }
  }

  /** A busy peer drops requests without notice. So a request is repeated, unless it or its answer waits in a queue. */
  #isTravelling({ sent }: PendingRequest, link: Link): boolean {
    if (sent?.link !== link || link.closed) return false
    return !link.attached || link.progress.timeLeft(link.progress.mark(), sent.at, MIN_ANSWER_MS) > 0
  }

  #handle(input: CallInput): void {
    const effects: CallEffect[] = []
    const { clock, links } = this.#components
    this.#retries.handle(input, clock.monotonic(), effects)
    for (const { kind, call: id, peer } of effects) {
      const call = this.#asked.get(peer, id)
      if (call === undefined) continue
      if (kind === 'say') {
        const message = { ...call.state.question, ask: id } as SealedMessage
        try {
          const link = links.to(peer, SEALED, 'control')
          if (this.#isTravelling(call.state, link)) continue
          send(link, message)
          call.state.sent = { link, at: clock.monotonic() }
        } catch (error) {
          // The request will be retried.
          if (!(error instanceof MeshError)) throw error
        }
      } else {
        if (!this.#silentSince.has(peer)) this.#silentSince.set(peer, call.state.askedAt)
        call.reject(
          new MeshError('ERR_PEER_UNREACHABLE', `${peer} did not answer a key request in time`, { details: { peer } })
        )
      }
    }
    this.#wakeup.arm()
  }
}

function send(link: Link, message: SealedMessage): void {
  if (!link.closed) link.send(Kind[message.kind], encodeSealedMessage(message), false)
}
