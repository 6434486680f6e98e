/** Replaces a peer's silent connections with a new one, without waiting for a timeout or a retransmission. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { MeshError } from '../../protocols/errors.ts'
import { RESUMABLE, RESUME } from '../../protocols/resumption/constants.ts'
import { type ConnectionMonitor, probe } from './connection-monitor.ts'
import { relayOf } from './dialing/known-paths.ts'
import type { Races } from './dialing/races.ts'

/** The time that a connection gets to show a sign of life: before the dial, and again after it. */
const PATIENCE = { ms: 250, roundTrips: 2 }
/** A dial that takes this much longer than its handshake has waited for the network. */
const OUTAGE = { ms: 400, roundTrips: 8 }
/** Otherwise the path may be congested. A reset loses the streams that cannot resume, so the wait is longer. */
const CONGESTION = { failureTimeouts: 0.5, roundTrips: 16 }
/** A stall that was no outage leaves a spare connection. These must stay well below the peer's limit. */
const MAX_CONNECTIONS = 4

interface Attempt {
  readonly old: readonly Connection[]
  /** This node's own network has changed. */
  hasMoved: boolean
  /** False once an old connection has answered its probe, or all of them have closed. */
  isNeeded(): boolean
}

/**
 * The old connections are reset only after a new one has worked, and never while bytes arrive on them. Only an answered
 * probe ends the attempt, because each direction of a connection waits for its own retransmission.
 */
export class ConnectionReplacer {
  readonly #libp2p: Libp2p
  readonly #monitor: ConnectionMonitor
  readonly #races: Races
  readonly #failureTimeout: number
  readonly #running = new Map<string, Attempt>()

  constructor(libp2p: Libp2p, monitor: ConnectionMonitor, races: Races, failureTimeout: number) {
    this.#failureTimeout = failureTimeout
    this.#libp2p = libp2p
    this.#monitor = monitor
    this.#races = races
  }

  /** Tests every connection, because this node has new addresses or has slept. */
  networkChanged(): void {
    for (const id of this.#libp2p.getPeers()) void this.#replace(id, true, this.#usualPatience(id.toString()))
  }

  /** See `Host.stalled`. Only streams that can resume gain from a new connection. */
  stalled(id: PeerId): void {
    const connections = this.#libp2p.getConnections(id)
    const protocols = connections.flatMap(({ streams }) => streams.map(({ protocol }) => protocol))
    if (!protocols.some((protocol) => protocol === RESUME || protocol.endsWith(RESUMABLE))) return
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
    if (running?.isNeeded()) {
      running.hasMoved ||= hasMoved
      return
    }
    const old = [...this.#libp2p.getConnections(id)]
    if (!hasMoved && old.length >= MAX_CONNECTIONS) return
    let isAnswered = false
    for (const connection of old) void probe(connection).then(() => (isAnswered ||= isOpen(connection)))
    const attempt = { old, hasMoved, isNeeded: () => !isAnswered && old.some(isOpen) }
    this.#running.set(peer, attempt)
    await this.#untilSilent(attempt, delay)
    while (attempt.isNeeded()) {
      const fresh = await this.#connect(id, attempt)
      if (fresh === undefined) {
        await pause(PATIENCE.ms)
        continue
      }
      const congested = CONGESTION.failureTimeouts * this.#failureTimeout + CONGESTION.roundTrips * fresh.roundTrip
      await this.#untilSilent(attempt, attempt.hasMoved || fresh.isConclusive ? patience(fresh.roundTrip) : congested)
      const error = new MeshError('ERR_LINK_CLOSED', `A silent connection to ${peer} was given up.`)
      if (attempt.isNeeded()) for (const connection of old) connection.abort(error)
    }
    if (this.#running.get(peer) === attempt) this.#running.delete(peer)
  }

  /** Resolves when the old connections have received nothing for `ms`, or the attempt is over. */
  async #untilSilent({ old, isNeeded }: Attempt, ms: number): Promise<void> {
    const received = (): number => old.reduce((sum, connection) => sum + this.#monitor.received(connection), 0)
    for (let before = -1; before !== received() && isNeeded(); await pause(ms)) before = received()
  }

  /** Resolves with undefined unless a new connection has answered a probe, or the peer's host has refused it. */
  async #connect(
    id: PeerId,
    { old, isNeeded }: Attempt
  ): Promise<{ roundTrip: number; isConclusive: boolean } | undefined> {
    const accepts = (connection: Connection): boolean => !old.includes(connection)
    const dialledAt = performance.now()
    const outcome = await this.#races.reconnect(id, undefined, { accepts, isNeeded })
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

function isOpen({ status }: Connection): boolean {
  return status === 'open'
}

function patience(roundTrip: number): number {
  return PATIENCE.ms + PATIENCE.roundTrips * roundTrip
}

/** After a stall, timers fire before sockets are polled. */
async function pause(ms: number): Promise<void> {
  await sleep(ms, undefined, { ref: false })
  await new Promise(setImmediate)
}
