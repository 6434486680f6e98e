/** Connects a link to its secure channel, and tracks whether the channel's keys are still valid. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { isForged } from '../../../protocols/envelope/message/source.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { HASH_BYTES } from '../../../protocols/proof/constants.ts'
import { MAC_BYTES, MAX_SIGNATURE, Protection, TIME_BYTES } from '../../../protocols/secure-channel/constants.ts'
import type { Channel, Clock } from '../../base/ports.ts'
import type { ChannelSecuritySpec, LinkSecurity } from '../../links/types.ts'
import { untrusted } from '../keys/certificate.ts'
import type { Keys } from '../keys/types.ts'
import { SecureChannel, type SecureChannelComponents } from './channel.ts'
import { SigningEncoder, VerifyingDecoder } from './signing-codec.ts'

export interface SecuredLinkComponents extends SecureChannelComponents {
  readonly clock: Clock
  readonly keys: () => Keys
  /** Tolerated clock difference in ms. */
  readonly clockSkew: number
  /** The CloudEvents source of an agent on a host. */
  readonly sourceOf: (peer: string, agent: string) => string
  /** Limit on decompressed payload bytes. */
  readonly maxInflatedBytes: number
}

/** Bytes for the frame header, time and MAC or tag. Signed records add a signature and one hash per message. */
const UNSIGNED = { batch: 5 + TIME_BYTES + MAC_BYTES, message: 0 }
const SIGNED = { batch: UNSIGNED.batch + 3 + MAX_SIGNATURE, message: HASH_BYTES }

export class SecuredLink implements LinkSecurity {
  readonly securitySpec: ChannelSecuritySpec | undefined
  readonly encoder: SigningEncoder
  readonly decoder: VerifyingDecoder
  readonly overhead: LinkSecurity['overhead']
  readonly #components: SecuredLinkComponents
  #channel: SecureChannel | undefined

  /** `securitySpec` is set for outbound links. */
  constructor(components: SecuredLinkComponents, securitySpec: ChannelSecuritySpec | undefined) {
    this.#components = components
    this.securitySpec = securitySpec
    // An inbound link does not know its protection yet. Its replies are small or streamed, so the estimate suffices.
    const signed = securitySpec !== undefined && (securitySpec.protection & Protection.signed) !== 0
    this.overhead = signed ? SIGNED : UNSIGNED
    this.encoder = new SigningEncoder(() => (this.#protection & Protection.signed) !== 0)
    this.decoder = new VerifyingDecoder(
      components.maxInflatedBytes,
      () => this.#channel?.record,
      (attributes, isSentOn) => this.#check(attributes, isSentOn)
    )
  }

  /** The responder uses the protection that the initiator requested. */
  get #protection(): number {
    return (this.securitySpec ?? this.#channel?.session)?.protection ?? 0
  }

  get terms(): string | undefined {
    const session = this.#channel?.session
    return session && JSON.stringify([session.protection, session.own.certificate.agent, session.peer.agent])
  }

  get held(): number {
    return this.#channel?.held ?? 0
  }

  secure(channel: Channel, interruptedAt?: () => number): Channel {
    this.#channel = new SecureChannel(channel, this.#components, this.securitySpec, interruptedAt)
    this.#channel.beforeRecord = ({ peer }) => {
      if (this.#components.keys().isGood(peer)) return
      // This code does not count as a violation, so the peer can send again under its next key.
      throw new MeshError('ERR_LINK_CLOSED', `The key ${peer.id} of agent "${peer.agent}" has expired or was revoked`)
    }
    return this.#channel
  }

  evidence(): Uint8Array | undefined {
    return this.encoder.take()
  }

  get state(): 'good' | 'ending' | 'over' {
    const session = this.#channel?.session
    if (session === undefined) return 'good'
    const { own, peer, opened } = session
    const keys = this.#components.keys()
    const { id, agent } = own.certificate
    if (!keys.isGood(peer) || keys.ownById(id) === undefined) return 'over'
    if (!opened) return 'good'
    // Allow for skew, since a peer with a slow clock would present the same key again.
    const renewed = this.#components.clock.now() > peer.renewal + this.#components.clockSkew
    return renewed || keys.own(agent).certificate.id !== id ? 'ending' : 'good'
  }

  /** Source and target must be the channel's two agents. A forwarded message may have another source. */
  #check({ source, routing }: AttributeSet, isSentOn: boolean): void {
    const { peer, own, opened } = this.#channel!.session!
    const isOwn = source === this.#components.sourceOf(peer.peer, peer.agent)
    if (isForged(source, peer.peer) || (!isSentOn && !isOwn)) {
      throw untrusted(`${peer.agent} of ${peer.peer} may not use the source ${source}`, { source })
    }
    if (!opened && routing?.target !== undefined && routing.target !== own.certificate.agent) {
      throw untrusted(`A message for ${routing.target} arrived on a secure channel to ${own.certificate.agent}`)
    }
  }
}
