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
  /** Whether an agent of that name is here. */
  readonly hosts: (agent: string) => boolean
  /** ms by which the clocks of two hosts may differ. */
  readonly clockSkew: number
}

const NONE = new Uint8Array(0)

/** How both ends of a channel find out who speaks there and what protects it. One round trip, in which nothing else is held up. */
export class ChannelHandshake {
  readonly #components: ChannelHandshakeComponents

  constructor(components: ChannelHandshakeComponents) {
    this.#components = components
  }

  /** What the end says that opened the channel, and how it goes on once that is answered. */
  offer(channel: Channel, { from, to, protection }: ChannelSecuritySpec) {
    const { self, clock, rng, keys, agreements } = this.#components
    const own = keys().own(from)
    const nonce = rng.bytes(NONCE_BYTES)
    const offer = encodeOffer({
      agent: to,
      protection,
      nonce,
      time: clock.now(),
      certificate: own.certificate.blob
    })
    const meet = async (answer: Answer, body: Uint8Array): Promise<Session> => {
      const peer = await this.#admit(channel.peer, answer, to)
      const secret = needsSecret(protection) ? await agreements.find(own, peer, answer.enc) : undefined
      const transcript = transcriptOf(channel.protocol, self, channel.peer, [offer, body])
      return { protection, own, peer, opened: true, transcript, secret }
    }
    /** A refusal is heard at once: the stream ends behind it. Throws `ERR_LINK_CLOSED`, `ERR_MALFORMED`. */
    const complete = (body: Uint8Array): Promise<Session> => {
      const answer = decodeAnswer(body)
      if (!('code' in answer)) return meet(answer, body)
      throw new MeshError('ERR_LINK_CLOSED', `${channel.peer} refuses: ${answer.message}`)
    }
    return { offer, complete }
  }

  /** Throws `ERR_MALFORMED`, `ERR_NO_RESPONDERS`, `ERR_UNTRUSTED`. */
  async answer(channel: Channel, body: Uint8Array): Promise<{ answer: Uint8Array; session: Session }> {
    const { self, clock, rng, keys, agreements, hosts } = this.#components
    const offer = decodeOffer(body)
    const { agent, protection } = offer
    // Else whoever names agents would have us make keys for them.
    if (!hosts(agent)) throw new MeshError('ERR_NO_RESPONDERS', `no agent named ${agent} is here`)
    const peer = await this.#admit(channel.peer, offer)
    const own = keys().own(agent)
    const { secret, enc = NONE } = needsSecret(protection) ? await agreements.make(own, peer) : {}
    const nonce = rng.bytes(NONCE_BYTES)
    const answer = encodeAnswer({ nonce, time: clock.now(), certificate: own.certificate.blob, enc })
    const transcript = transcriptOf(channel.protocol, channel.peer, self, [body, answer])
    return { answer, session: { protection, own, peer, opened: false, transcript, secret } }
  }

  /** The certificate has to be of an agent of the host at the other end. */
  async #admit(
    host: string,
    { certificate: blob, time }: { certificate: Uint8Array; time: number },
    agent?: string
  ): Promise<KeyCertificate> {
    const { clock, clockSkew, keys } = this.#components
    const apart = Math.abs(clock.now() - time)
    if (apart > clockSkew) throw untrusted(`the clock of ${host} is ${apart} ms away, more than ${clockSkew}`)
    const certificate = await keys().admit(blob)
    if (certificate.peer !== host || (agent ?? certificate.agent) !== certificate.agent) {
      throw untrusted(`${host} shows the certificate of another agent`, { peer: host, agent: certificate.agent })
    }
    return certificate
  }
}
