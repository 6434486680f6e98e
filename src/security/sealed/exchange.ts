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
import type { Clock } from '../../base/ports.ts'
import { Wakeup } from '../../base/wakeup.ts'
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
  readonly peer: string
  readonly question: SealedRequest
  readonly answered: PromiseWithResolvers<SealedResponse>
}

/** Concurrent requests per peer, each of which may cost a 2 ms key agreement. The peer retries any excess. */
const MAX_CONCURRENT_REQUESTS = 64

export class SealedExchange implements LinkHandler {
  readonly protocol = SEALED
  readonly lanes = ['control'] as const
  readonly #components: ExchangeComponents
  readonly #calls = new RetryingCalls()
  readonly #wakeup: Wakeup
  readonly #asked = new Map<number, PendingRequest>()
  readonly #answering = new Map<string, number>()
  #last = 0

  constructor(components: ExchangeComponents) {
    this.#components = components
    this.#wakeup = new Wakeup(
      components.clock,
      () => this.#calls.due,
      () => this.#handle({ kind: 'wake' })
    )
    components.links.register(this)
  }

  /**
   * Rejects with `ERR_FORBIDDEN` if the peer refuses, or `ERR_PEER_UNREACHABLE` after `timeoutMs` ms without an answer.
   */
  ask(peer: string, question: SealedRequest, timeoutMs: number): Promise<SealedResponse> {
    const call = ++this.#last
    const answered = Promise.withResolvers<SealedResponse>()
    this.#asked.set(call, { peer, question, answered })
    this.#handle({ kind: 'call', call, peer, timeoutMs })
    return answered.promise
  }

  reachable(peer: string): void {
    if (this.#asked.size > 0) this.#handle({ kind: 'reachable', peer })
  }

  stop(): void {
    const stopped = new MeshError('ERR_STOPPED', 'the node is stopped')
    for (const call of [...this.#asked.keys()]) this.#end(call)?.answered.reject(stopped)
    this.#wakeup.stop()
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeSealedMessage(kind, body)
    if (message.kind === 'ask' || message.kind === 'leave' || message.kind === 'who') void this.#answer(link, message)
    else if (this.#asked.get(message.ask)?.peer === link.peer) this.#take(message)
  }

  #take(answer: KeyAnswer | KeyRefusal | Left | Certificate): void {
    const { answered } = this.#end(answer.ask)!
    if (answer.kind === 'refusal') answered.reject(new MeshError('ERR_FORBIDDEN', answer.message))
    else answered.resolve(answer)
  }

  async #answer(link: Link, { ask, ...question }: KeyAsk | Leave | Who): Promise<void> {
    const { peer } = link
    const answering = this.#answering.get(peer) ?? 0
    if (answering >= MAX_CONCURRENT_REQUESTS) return
    this.#answering.set(peer, answering + 1)
    try {
      send(link, { ...(await this.#components.answer(peer, question as SealedRequest)), ask } as SealedMessage)
    } catch (error) {
      const { code = 'ERR_UNTRUSTED', message } = error as MeshError
      if (code !== 'ERR_LIMIT') send(link, { kind: 'refusal', ask, code, message })
    } finally {
      const left = this.#answering.get(peer)! - 1
      if (left === 0) this.#answering.delete(peer)
      else this.#answering.set(peer, left)
    }
  }

  #handle(input: CallInput): void {
    const effects: CallEffect[] = []
    const { clock, links } = this.#components
    this.#calls.handle(input, clock.monotonic(), effects)
    for (const effect of effects) {
      if (effect.kind === 'say') {
        const { peer, question } = this.#asked.get(effect.call)!
        const message = { ...question, ask: effect.call } as SealedMessage
        try {
          send(links.to(peer, SEALED, 'control'), message)
        } catch (error) {
          // The request will be retried.
          if (!(error instanceof MeshError)) throw error
        }
      } else {
        const { peer, answered } = this.#asked.get(effect.call)!
        this.#asked.delete(effect.call)
        answered.reject(
          new MeshError('ERR_PEER_UNREACHABLE', `${peer} did not answer a key request in time`, { details: { peer } })
        )
      }
    }
    this.#wakeup.arm()
  }

  #end(call: number): PendingRequest | undefined {
    const asked = this.#asked.get(call)
    this.#asked.delete(call)
    this.#handle({ kind: 'answered', call })
    return asked
  }
}

function send(link: Link, message: SealedMessage): void {
  if (!link.closed) link.send(Kind[message.kind], encodeSealedMessage(message), false)
}
