/** Implements the Broadcast port on gossipsub. */

import { type GossipSub, gossipsub, type TopicValidatorFn, TopicValidatorResult } from '@libp2p/gossipsub'
import type { Libp2p } from '@libp2p/interface'
import { MeshError } from '../../protocols/errors.ts'
import { idOf } from '../../protocols/plumtree/codec.ts'
import { FORWARDING_TOPIC } from '../../protocols/publish-subscribe/constants.ts'
import type { Broadcast, Verdict } from '../base/ports.ts'
import { unpooled } from '../base/unpooled.ts'
import { textOf } from './errors.ts'
import type { HostLimits } from './limits.ts'
import { eitherSubscribes, gossipBacklog, hasGossipStream } from './patches/gossip-streams.ts'
import { scores } from './scores.ts'

/**
 * Gossipsub signing is off because the layer above signs whole batches, which is about three times faster. The message
 * id hashes the payload without the hop count, so a forwarder cannot suppress a message by reusing its id.
 */
export function gossip(limits: HostLimits, refusals: (peer: string) => number) {
  const create = gossipsub({
    globalSignaturePolicy: 'StrictNoSign',
    msgIdFn: ({ data }) => unpooled(Buffer.from(idOf(data.subarray(0, -1)), 'latin1')),
    allowPublishToZeroTopicPeers: true,
    ignoreDuplicatePublishError: true,
    fallbackToFloodsub: false,
    emitSelf: false,
    batchPublish: true,
    runOnLimitedConnection: true,
    maxInboundDataLength: limits.broadcastBytes,
    // Forwarding starts and stops with the state of the connections, so it must be able to return soon.
    pruneBackoff: 5_000,
    ...scores(refusals, (peer) => eitherSubscribes(service, peer, FORWARDING_TOPIC))
  })
  let service: GossipSub
  return (components: Parameters<typeof create>[0]): GossipSub => (service = create(components))
}

const RESULTS: Readonly<Record<Verdict, TopicValidatorResult>> = {
  genuine: TopicValidatorResult.Accept,
  forged: TopicValidatorResult.Reject,
  unproven: TopicValidatorResult.Ignore
}

export class GossipBroadcast implements Broadcast {
  onMessage: Broadcast['onMessage'] = () => 'unproven'
  readonly #libp2p: Libp2p
  readonly #gossip: GossipSub
  readonly #limits: HostLimits
  readonly #joined = new Set<string>()
  readonly #refused: (peer: string) => void
  readonly expect: () => void
  /** Whether every other node sends its broadcasts directly to this one. */
  #isDirect = false

  /**
   * `refused` receives peers that forward forged messages. `expect` is called for each message that peers will echo.
   */
  constructor(
    libp2p: Libp2p,
    gossip: GossipSub,
    limits: HostLimits,
    refused: (peer: string) => void,
    expect: () => void
  ) {
    this.#libp2p = libp2p
    this.#gossip = gossip
    this.#limits = limits
    this.#refused = refused
    this.expect = expect
    gossip.topicValidators.set(FORWARDING_TOPIC, () => TopicValidatorResult.Reject)
    // Gossipsub accepts subscriptions only while running, so earlier joins are applied on start.
    libp2p.addEventListener('start', () => {
      this.#requestForwarding()
      for (const channel of this.#joined) gossip.subscribe(channel)
    })
  }

  join(channel: string): void {
    this.#joined.add(channel)
    this.#gossip.topicValidators.set(channel, this.#validate)
    this.#requestForwarding()
    if (this.#libp2p.status === 'started') this.#gossip.subscribe(channel)
  }

  leave(channel: string): void {
    this.#joined.delete(channel)
    this.#gossip.topicValidators.delete(channel)
    if (this.#libp2p.status === 'started') this.#gossip.unsubscribe(channel)
    this.#requestForwarding()
  }

  setDirectPeers(peers: readonly string[] | undefined): void {
    // Streams open with the first subscription.
    this.#isDirect = peers?.every((peer) => this.#joined.size === 0 || hasGossipStream(this.#gossip, peer)) ?? false
    this.#requestForwarding()
  }

  #requestForwarding(): void {
    const isNeeded = this.#joined.size > 0 && !this.#isDirect
    if (this.#libp2p.status !== 'started' || isNeeded === this.#gossip.getTopics().includes(FORWARDING_TOPIC)) return
    if (isNeeded) this.#gossip.subscribe(FORWARDING_TOPIC)
    else this.#gossip.unsubscribe(FORWARDING_TOPIC)
  }

  /** Gossipsub forwards only accepted messages, so a forgery stops at its author's neighbours. */
  readonly #validate: TopicValidatorFn = async (from, { topic, data }) => {
    const payload = data.subarray(0, -1)
    let verdict: Verdict = 'forged'
    if (payload.length > 0) {
      // Increment the hop count in place, in the bytes that gossipsub will forward.
      const hops = Math.min(data[payload.length]! + 1, 255)
      data[payload.length] = hops
      verdict = await this.onMessage(topic, payload, hops)
    }
    if (verdict === 'forged') this.#refused(from.toString())
    else if (verdict === 'genuine') this.expect()
    return RESULTS[verdict]
  }

  async publish(channel: string, bytes: Uint8Array): Promise<void> {
    if (this.#libp2p.status !== 'started') throw new MeshError('ERR_STOPPED', 'The host is not running')
    if (bytes.length > this.#limits.broadcastBytes || bytes.length === 0) {
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `A broadcast must have 1 to ${this.#limits.broadcastBytes} bytes, not ${bytes.length}`
      )
    }
    // The last byte counts hops.
    const counted = new Uint8Array(bytes.length + 1)
    counted.set(bytes)
    this.expect()
    try {
      await this.#gossip.publish(channel, counted)
    } catch (cause) {
      throw new MeshError('ERR_BACKPRESSURE', `Publishing to ${channel} failed: ${textOf(cause)}`, { cause })
    }
  }

  backlog(peer: string): number {
    return gossipBacklog(this.#gossip, peer)
  }

  subscribers(channel: string): string[] {
    const peers = this.#gossip.getSubscribers(channel).map(String)
    return peers.filter((peer) => hasGossipStream(this.#gossip, peer))
  }
}
