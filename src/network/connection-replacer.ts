/** Replaces a peer's silent connections with a new one, without waiting for a timeout or a retransmission. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { MeshError } from '../../protocols/errors.ts'
import { RESUMABLE } from '../../protocols/resumption/constants.ts'
import { type ConnectionMonitor, probe } from './connection-monitor.ts'
import { relayOf } from './dialing/known-paths.ts'
import type { Redialer } from './dialing/redialer.ts'

/** The time that a connection gets to show a sign of life: before the dial, and again after it. */
const PATIENCE = { ms: 250, roundTrips: 2 }
/** A dial that takes this much longer than its handshake has waited for the network. */
const OUTAGE = { ms: 400, roundTrips: 8 }
/** Otherwise the path may be congested. A reset loses the streams that cannot resume, so the wait is longer. */
const CONGESTION = { failureTimeouts: 0.5, roundTrips: 16 }
/** A stall that was no outage leaves a spare connection. These must stay well below the peer's limit. */
const MAX_CONNECTIONS = 4

/**
 * The old connections are reset only after a new one has worked, and one byte on any of them ends the attempt. A short
 * loss of the network therefore costs no connection.
 */
export class ConnectionReplacer {
  readonly #libp2p: Libp2p
  readonly #monitor: ConnectionMonitor
  readonly #redialer: Redialer
  readonly #failureTimeout: number
  /** The running attempt for each peer. `hasMoved` means that this node's own network has changed. */
  readonly #running = new Map<string, { hasMoved: boolean; isSilent(): boolean }>()

  constructor(libp2p: Libp2p, monitor: ConnectionMonitor, redialer: Redialer, failureTimeout: number) {
    this.#failureTimeout = failureTimeout
    this.#libp2p = libp2p
    this.#monitor = monitor
    this.#redialer = redialer
  }

  /** Tests every connection, because this node has new addresses or has slept. */
  networkChanged(): void {
    for (const id of this.#libp2p.getPeers()) void this.#replace(id, true, this.#usualPatience(id.toString()))
  }

  /** See `Host.stalled`. Only streams that can resume gain from a new connection. */
  stalled(id: PeerId): void {
    const connections = this.#libp2p.getConnections(id)
    const canResume = connections.some(({ streams }) => streams.some(({ protocol }) => protocol.endsWith(RESUMABLE)))
    if (!canResume) return
    void this.#replace(id, false, 0)
    // The fault of a relayed connection may lie in the connection that carries it.
    for (const { remoteAddr } of connections) {
      const relay = relayOf(remoteAddr)
      if (relay !== undefined) void this.#replace(peerIdFromString(relay), false, this.#usualPatience(relay))
    }
  }

  #usualPatience(peer: string): number {
    return patience(this.#monitor.roundTrip(peer) ?? 0)
  }

  async #replace(id: PeerId, hasMoved: boolean, delay: number): Promise<void> {
    const peer = id.toString()
    const running = this.#running.get(peer)
    if (running?.isSilent()) {
      running.hasMoved ||= hasMoved
      return
    }
    const old = new Map(this.#libp2p.getConnections(id).map((each) => [each, this.#monitor.received(each)]))
    if (!hasMoved && old.size >= MAX_CONNECTIONS) return
    const isSilent = (): boolean =>
      old.keys().some(({ status }) => status === 'open') &&
      old.entries().every(([connection, bytes]) => this.#monitor.received(connection) === bytes)
    const attempt = { hasMoved, isSilent }
    this.#running.set(peer, attempt)
    if (delay > 0) for (const connection of old.keys()) void probe(connection)
    await pause(delay)
    const fresh = await this.#connect(id, (connection) => !old.has(connection), isSilent)
    if (fresh !== undefined) {
      const congested = CONGESTION.failureTimeouts * this.#failureTimeout + CONGESTION.roundTrips * fresh.roundTrip
      await pause(attempt.hasMoved || fresh.isConclusive ? patience(fresh.roundTrip) : congested)
    }
    if (this.#running.get(peer) === attempt) this.#running.delete(peer)
    if (fresh === undefined || !isSilent()) return
    const error = new MeshError('ERR_LINK_CLOSED', `A silent connection to ${peer} was replaced with a new one.`)
    for (const connection of old.keys()) connection.abort(error)
  }

  /** Resolves with undefined unless a new connection has answered a probe, or the peer's host has refused it. */
  async #connect(
    id: PeerId,
    accepts: (connection: Connection) => boolean,
    isNeeded: () => boolean
  ): Promise<{ roundTrip: number; isConclusive: boolean } | undefined> {
    if (!isNeeded()) return undefined
    const dialledAt = performance.now()
    const outcome = await this.#redialer.reconnect(id, undefined, { accepts, isNeeded })
    // QUIC does not notice that the peer's process is gone.
    if (outcome === 'refused') return { roundTrip: 0, isConclusive: true }
    const connectedAt = performance.now()
    const connection = this.#libp2p.getConnections(id).find(accepts)
    const answer = connection && (await probe(connection))
    if (answer === undefined) return undefined
    const roundTrip = performance.now() - connectedAt
    const hasWaited = connectedAt - dialledAt > OUTAGE.ms + OUTAGE.roundTrips * roundTrip
    // A restarted process answers without a count.
    const isOnlyConnection = 'connections' in answer && (answer.connections ?? 1) === 1
    return { roundTrip, isConclusive: hasWaited || isOnlyConnection }
  }
}

function patience(roundTrip: number): number {
  return PATIENCE.ms + PATIENCE.roundTrips * roundTrip
}

/** After a stall, timers fire before sockets are polled. */
async function pause(ms: number): Promise<void> {
  await sleep(ms, undefined, { ref: false })
  await new Promise(setImmediate)
}
