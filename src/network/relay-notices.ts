/** Tells peers which of this relay's limits has affected them, and reports what other relays tell this node. */

import { MeshError } from '../../protocols/errors.ts'
import { decodeNotice, encodeNotice, type RelayLimit, type RelayNotice } from '../../protocols/relay-notice/codec.ts'
import { MAX_NOTICE_BYTES, RELAY_NOTICE } from '../../protocols/relay-notice/constants.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import { atMost } from '../base/deadline.ts'
import type { Channel, Clock, Host } from '../base/ports.ts'
import type { RelayConfig } from './core/options.ts'
import { PeerQuota } from './core/peer-quota.ts'

const SEND_WAIT_MS = 1_000
const READ_TIMEOUT_MS = 10_000
/** How long a notice explains failed calls, and how often one relay's limit is reported. */
const EXPLAIN_MS = 30_000
const REPORT_INTERVAL_MS = 600_000
const MAX_KEPT = 1_024
/** Notices to one peer, which bans a node that opens too many streams. */
const NOTICE_RATE = { burst: 16, perSecond: 1 }

/** A relay has closed a connection of this node, or has refused to relay. */
export interface RelayLimitEvent {
  kind: 'relay-limit'
  /** The relay's PeerId. */
  relay: string
  /** The key under `relay` in that node's configuration. */
  limit: 'connectionBytes' | 'connectionTime' | 'reservations' | 'peers'
  /** The peer that cannot be reached, which may be this node. */
  peer: string
  message: string
}

interface Components {
  readonly host: Host
  readonly clock: Clock
  emit(event: RelayLimitEvent): void
}

export class RelayNotices {
  readonly #config: RelayConfig
  readonly #components: Components
  readonly #quota: PeerQuota
  /** The latest notice about each peer. Times are monotonic ms. */
  readonly #latest = new BoundedMap<string, { at: number; limit: RelayLimit; message: string }>(MAX_KEPT)
  readonly #reportedAt = new BoundedMap<string, number>(MAX_KEPT)

  constructor(config: RelayConfig, components: Components) {
    const { host, clock } = components
    this.#config = config
    this.#components = components
    this.#quota = new PeerQuota(NOTICE_RATE, clock.monotonic())
    host.handle(RELAY_NOTICE, (channel) => this.#accept(channel))
    host.onRelayLimit = (to, limit, peer) =>
      atMost(
        this.#send(to, limit, peer).catch(() => {}),
        clock,
        SEND_WAIT_MS
      )
    host.relayLimitOf = (peer) => this.#explain(peer)
  }

  async #send(to: string, limit: RelayLimit, peer: string): Promise<void> {
    const { host, clock } = this.#components
    const value = limit === 'peers' ? 0 : this.#config[limit]
    // libp2p also reports a time limit when a reservation expires.
    if (value === undefined) return
    if (!host.isConnected(to) || !this.#quota.take(to, 1, clock.monotonic())) return
    const channel = await host.open(to, RELAY_NOTICE, { direct: true })
    channel.write(encodeNotice({ limit, value, peer }))
    await channel.close()
  }

  #accept(channel: Channel): void {
    const refuse = (): void => channel.abort(new MeshError('ERR_LIMIT', 'The relay notice is too long or too slow.'))
    const timer = this.#components.clock.after(READ_TIMEOUT_MS, refuse)
    let bytes = Buffer.alloc(0)
    channel.onBytes = (chunk) => {
      if (bytes.length + chunk.length > MAX_NOTICE_BYTES) refuse()
      else bytes = Buffer.concat([bytes, chunk])
    }
    channel.onClose = () => {
      timer.cancel()
      try {
        this.#received(channel.peer, decodeNotice(bytes))
      } catch {
        // A malformed notice only loses an explanation.
      }
    }
  }

  #received(relay: string, notice: RelayNotice): void {
    const { host, clock, emit } = this.#components
    const { limit, peer } = notice
    const isOwn = peer === host.peer
    if (isOwn && host.addresses().some((address) => address.includes('/p2p-circuit'))) return
    const at = clock.monotonic()
    const message = `The relay ${relay} ${describe(notice, isOwn ? 'this node' : peer)}`
    if (!isOwn) this.#latest.touch(peer, { at, limit, message })
    const key = `${relay} ${limit} ${isOwn}`
    if (at - (this.#reportedAt.get(key) ?? Number.NEGATIVE_INFINITY) < REPORT_INTERVAL_MS) return
    this.#reportedAt.touch(key, at)
    emit({ kind: 'relay-limit', relay, limit, peer, message })
  }

  #explain(peer: string): string | undefined {
    const { host, clock } = this.#components
    const latest = this.#latest.get(peer)
    if (latest === undefined || clock.monotonic() - latest.at > EXPLAIN_MS) return undefined
    const transport = host.transportTo(peer)
    return transport === undefined || (transport === 'relay' && latest.limit !== 'peers') ? latest.message : undefined
  }
}

function describe({ limit, value }: RelayNotice, peer: string): string {
  if (limit === 'peers') return `does not relay to ${peer}. Add that peer ID to relay.peers on the relay.`
  const effects = {
    connectionBytes: `closed the connection to ${peer} after ${value} bytes`,
    connectionTime: `closed the connection to ${peer} after ${value} ms`,
    reservations: `has no reservation left for ${peer} (${value} in use)`
  }
  return `${effects[limit]}. Raise relay.${limit} on the relay.`
}
