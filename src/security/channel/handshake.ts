/** The one-round-trip handshake of a secure channel: exchanges certificates and agrees on a secret. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeAnswer, decodeOffer, encodeAnswer, encodeOffer } from '../../../protocols/secure-channel/codec.ts'
import { NONCE_BYTES } from '../../../protocols/secure-channel/constants.ts'
import type { Answer } from '../../../protocols/secure-channel/messages.ts'
import type { Channel, Clock, RandomSource } from '../../base/ports.ts'
import type { ChannelSecuritySpec } from '../../links/types.ts'
import { untrusted } from '../keys/certificate.ts'
import type { KeyCertificate, Keys } from '../keys/types.ts'
import { needsSecret, type Session, transcriptOf } from './session.ts'
import type { SharedSecrets } from './shared-secrets.ts'

export interface ChannelHandshakeComponents {
  readonly self: string
  readonly clock: Clock
  readonly rng: RandomSource
  readonly keys: () => Keys
  readonly agreements: SharedSecrets
  /** Whether the agent is registered on this node. */
  readonly hosts: (agent: string) => boolean
  /** Tolerated clock difference in ms. */
  readonly clockSkew: number
}

const NONE = new Uint8Array(0)

export class ChannelHandshake {
  readonly #components: ChannelHandshakeComponents

  constructor(components: ChannelHandshakeComponents) {
    this.#components = components
  }

  /** Returns the initiator's offer, and a function that completes the handshake from the answer. */
  offer(channel: Channel, { from, to, protection }: ChannelSecuritySpec) {
    const { self, clock, rng, keys, agreements } = this.#components
    const own = keys().own(from)
    const nonce = rng.bytes(NONCE_BYTES)
    const openedAt = clock.now()
    const offer = encodeOffer({
      agent: to,
      protection,
      nonce,
      time: openedAt,
      certificate: own.certificate.blob
    })
    const meet = async (answer: Answer, body: Uint8Array): Promise<Session> => {
      const peer = await this.#admit(channel.peer, answer, openedAt, to)
      const secret = needsSecret(protection) ? await agreements.find(own, peer, answer.enc) : undefined
      const transcript = transcriptOf(channel.protocol, self, channel.peer, [offer, body])
      return { protection, own, peer, opened: true, transcript, secret }
    }
    /** Throws a refusal synchronously, before the stream's close can hide it: `ERR_LINK_CLOSED` or `ERR_MALFORMED`. */
    const complete = (body: Uint8Array): Promise<Session> => {
      const answer = decodeAnswer(body)
      if (!('code' in answer)) return meet(answer, body)
      throw new MeshError('ERR_LINK_CLOSED', `${channel.peer} refused the secure channel: ${answer.message}`)
    }
    return { offer, complete }
  }

  /** `openedAt` is the wall-clock time at which the channel opened. Throws `ERR_MALFORMED`, `ERR_NO_RESPONDERS`, `ERR_UNTRUSTED`. */
  async answer(
    channel: Channel,
    body: Uint8Array,
    openedAt: number
  ): Promise<{ answer: Uint8Array; session: Session }> {
    const { self, clock, rng, keys, agreements, hosts } = this.#components
    const offer = decodeOffer(body)
    const { agent, protection } = offer
    // Otherwise a peer could make this node generate keys for arbitrary names.
    if (!hosts(agent)) throw new MeshError('ERR_NO_RESPONDERS', `no agent named ${agent} is here`)
    const peer = await this.#admit(channel.peer, offer, openedAt)
    const own = keys().own(agent)
    const { secret, enc = NONE } = needsSecret(protection) ? await agreements.make(own, peer) : {}
    const nonce = rng.bytes(NONCE_BYTES)
    const answer = encodeAnswer({ nonce, time: clock.now(), certificate: own.certificate.blob, enc })
    const transcript = transcriptOf(channel.protocol, channel.peer, self, [body, answer])
    return { answer, session: { protection, own, peer, opened: false, transcript, secret } }
  }

  /** The certificate must belong to an agent of the connected host. */
  async #admit(
    host: string,
    { certificate: blob, time }: { certificate: Uint8Array; time: number },
    openedAt: number,
    agent?: string
  ): Promise<KeyCertificate> {
    const { clock, clockSkew, keys } = this.#components
    // An outage may have delayed the message, so any time since the channel opened is right.
    const apart = Math.max(time - clock.now(), Math.min(openedAt, clock.now()) - time)
    if (apart > clockSkew)
      throw untrusted(`the clock of ${host} differs by ${apart} ms, more than security.clockSkew (${clockSkew} ms)`)
    const certificate = await keys().admit(blob)
    if (certificate.peer !== host || (agent ?? certificate.agent) !== certificate.agent) {
      throw untrusted(`${host} presented the certificate of another agent`, { peer: host, agent: certificate.agent })
    }
    return certificate
  }
}
