import type { AttributeSet } from '../../../protocols/envelope/attributes.ts'
import { isForged } from '../../../protocols/envelope/source.ts'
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
  /** ms by which the clocks of two hosts may differ. */
  readonly clockSkew: number
  /** What an agent of a host calls itself in its messages. */
  readonly sourceOf: (peer: string, agent: string) => string
  /** Bytes that compressed data may have inside. */
  readonly mostInflated: number
}

/** Bytes of a frame's head, time, and code or tag; and of evidence. */
const UNSIGNED = { batch: 5 + TIME_BYTES + MAC_BYTES, message: 0 }
const SIGNED = { batch: UNSIGNED.batch + 3 + MAX_SIGNATURE, message: HASH_BYTES }

/** What a link has of the secure channel that it runs over. */
export class SecuredLink implements LinkSecurity {
  readonly securitySpec: ChannelSecuritySpec | undefined
  readonly encoder: SigningEncoder
  readonly decoder: VerifyingDecoder
  readonly overhead: LinkSecurity['overhead']
  readonly #components: SecuredLinkComponents
  #channel: SecureChannel | undefined

  /** `securitySpec`: of a link that this end opens. */
  constructor(components: SecuredLinkComponents, securitySpec: ChannelSecuritySpec | undefined) {
    this.#components = components
    this.securitySpec = securitySpec
    // Of replies nobody knows it yet: they are smaller, or streams.
    const signed = securitySpec !== undefined && (securitySpec.protection & Protection.signed) !== 0
    this.overhead = signed ? SIGNED : UNSIGNED
    this.encoder = new SigningEncoder(() => (this.#protection & Protection.signed) !== 0)
    this.decoder = new VerifyingDecoder(
      components.mostInflated,
      () => this.#channel?.record,
      (attributes, isSentOn) => this.#check(attributes, isSentOn)
    )
  }

  /** Whoever answers protects what it says as it is asked to. */
  get #protection(): number {
    return (this.securitySpec ?? this.#channel?.session)?.protection ?? 0
  }

  get unfinishedSince(): number {
    return this.#channel?.unfinishedSince ?? -1
  }

  secure(channel: Channel): Channel {
    this.#channel = new SecureChannel(channel, this.#components, this.securitySpec)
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
    // Its clock may be behind, and then it would show the same key again.
    const renewed = this.#components.clock.now() > peer.renewal + this.#components.clockSkew
    return renewed || keys.own(agent).certificate.id !== id ? 'ending' : 'good'
  }

  /** Whoever proved to be one agent speaks as no other, and to no other; what was sent on says so. */
  #check({ source, routing }: AttributeSet, isSentOn: boolean): void {
    const { peer, own, opened } = this.#channel!.session!
    const isOwn = source === this.#components.sourceOf(peer.peer, peer.agent)
    if (isForged(source, peer.peer) || (!isSentOn && !isOwn)) {
      throw untrusted(`${peer.agent} of ${peer.peer} speaks as ${source}`, { source })
    }
    if (!opened && routing?.target !== undefined && routing.target !== own.certificate.agent) {
      throw untrusted(`a message to ${routing.target} on a channel with ${own.certificate.agent}`)
    }
  }
}
