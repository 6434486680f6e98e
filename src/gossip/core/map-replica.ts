/** State machine that reconciles the replicas of one gossip map. */

import { LIVES } from '../../../protocols/gossip/constants.ts'
import type { Cell, MapCensus, MapChange, MapDigest, MapMessage } from '../../../protocols/gossip/messages.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import { pick } from '../../base/core/pick.ts'
import type { ObservedRemoveMap } from './observed-remove-map.ts'

export type ReplicaInput =
  /** Starts a round with one of the peers that have the map open. */
  | { kind: 'round'; peers: readonly string[] }
  /** Requests the full state of peer `of`. */
  | { kind: 'fetch'; of: string }
  /** Asks peer `to` to merge this replica's state and to confirm that. */
  | { kind: 'offer'; to: string }
  | { kind: 'receive'; from: string; message: MapMessage }

export type ReplicaEffect =
  | { kind: 'send'; to: string; message: MapMessage }
  /** This replica has everything that `from` had when it answered. `ready` says whether that replica was ready. */
  | { kind: 'caught-up'; from: string; ready: boolean }
  /** The driver sends the message once the state is as safe as this node can make it. */
  | { kind: 'confirm'; to: string; message: MapMessage }

/** Size limits for one answer and for one frame of it. They match a link's credit and batch size. */
const ANSWER_BYTES = 2 ** 20
const FRAME_BYTES = 48 * 1_024

/**
 * Anti-entropy for a map. Each round compares it with one peer: first the overall fingerprint, then the bucket
 * fingerprints, then the live dots of the buckets that differ. A new replica fetches the whole map in the same way.
 * A peer that finds no difference, or has merged all of it, confirms the version that it was shown.
 */
export class MapReplica implements Machine<ReplicaInput, ReplicaEffect> {
  /** Whether the replica has the map's contents. The driver decides that. */
  isReady = false
  /** The highest version that a peer has confirmed, or 0. */
  confirmed = 0
  /** The wall-clock time of the latest known change. Deletions leave no cell, so the state cannot tell it. */
  changedAt = 0
  readonly #name: string
  readonly #map: ObservedRemoveMap
  readonly #random: Random
  readonly #rescue: ((cell: Cell) => void) | undefined
  /** Random, so that a reopened map takes no census or confirmation that was meant for its predecessor. */
  readonly #token: number
  #renewals = 0
  /** The local fingerprint at the time of the last request. */
  #askedAt = -1
  /** True while the replica may have only a part of a peer's state. */
  #isMerging = false

  /** `rescue` is passed to `ObservedRemoveMap.take`. */
  constructor(name: string, map: ObservedRemoveMap, random: Random, rescue?: (cell: Cell) => void) {
    this.#name = name
    this.#map = map
    this.#random = random
    this.#rescue = rescue
    this.#token = 1 + Math.floor(random() * LIVES)
  }

  /** Grows with each change of the state. */
  get version(): number {
    return this.#token + this.#renewals + this.#map.context.changes
  }

  /** Returns a version that no peer has confirmed yet. */
  renew(): number {
    this.#renewals++
    return this.version
  }

  handle(input: ReplicaInput, _now: number, sink: Sink<ReplicaEffect>): void {
    if (input.kind === 'fetch') this.#ask(input.of, { reply: true, isDetailed: true }, sink)
    else if (input.kind === 'offer') this.#compare(input.to, sink)
    else if (input.kind === 'receive') this.#receive(input.from, input.message, sink)
    else {
      this.#map.context.age()
      // A higher floor would remove the cells that have yet to arrive.
      if (this.isReady && !this.#isMerging && !this.#map.isOverfull) this.#map.context.compact()
      for (const to of pick(input.peers, 1, this.#random)) this.#compare(to, sink)
    }
  }

  get #unconfirmed(): number {
    return this.version > this.confirmed ? this.version : 0
  }

  #compare(to: string, sink: Sink<ReplicaEffect>): void {
    const state = { sum: this.#map.sum, version: this.#unconfirmed }
    sink.push({ kind: 'send', to, message: { kind: 'map-compare', map: this.#name, ...state } })
  }

  #receive(from: string, message: MapMessage, sink: Sink<ReplicaEffect>): void {
    switch (message.kind) {
      case 'map-compare':
        if (message.sum === this.#map.sum) this.#confirm(from, message.version, sink)
        else this.#ask(from, { reply: true, isDetailed: false }, sink)
        break
      case 'map-digest':
        this.#answer(from, message, sink)
        break
      case 'map-changes':
        this.#isMerging = true
        for (const change of message.changes) this.#map.join(change)
        break
      case 'map-census':
        if (message.token === this.#token) this.#take(from, message, sink)
        break
      case 'map-confirm':
        if (message.version >= this.#token && message.version <= this.version)
          this.confirmed = Math.max(this.confirmed, message.version)
        break
    }
  }

  #take(from: string, census: MapCensus, sink: Sink<ReplicaEffect>): void {
    this.#isMerging = !this.#map.take(census, this.#rescue)
    if (!this.#isMerging) {
      sink.push({ kind: 'caught-up', from, ready: census.ready })
      // A peer with a lower floor may have writes that this replica ignores. It rescues them when it takes the floor.
      if (census.floor >= this.#map.context.floor) this.#confirm(from, census.version, sink)
    } else if (census.extent === 'none' || this.#map.sum !== this.#askedAt) {
      // Continue only after progress, since a full map would ask forever.
      this.#ask(from, { reply: false, isDetailed: true }, sink)
    }
  }

  #confirm(to: string, version: number, sink: Sink<ReplicaEffect>): void {
    if (version > 0) sink.push({ kind: 'confirm', to, message: { kind: 'map-confirm', map: this.#name, version } })
  }

  #ask(to: string, { reply, isDetailed }: { reply: boolean; isDetailed: boolean }, sink: Sink<ReplicaEffect>): void {
    this.#askedAt = this.#map.sum
    const digest = this.#map.digest(isDetailed)
    sink.push({
      kind: 'send',
      to,
      message: { kind: 'map-digest', map: this.#name, reply, token: this.#token, ...digest }
    })
  }

  #answer(to: string, digest: MapDigest, sink: Sink<ReplicaEffect>): void {
    const map = this.#name
    const { cells, ...census } = this.#map.answer(digest, ANSWER_BYTES, this.#random())
    for (const changes of framed(cells)) sink.push({ kind: 'send', to, message: { kind: 'map-changes', map, changes } })
    const state = { token: digest.token, version: this.#unconfirmed, ready: this.isReady && !this.#map.isOverfull }
    sink.push({
      kind: 'send',
      to,
      message: { kind: 'map-census', map, changedAt: this.changedAt, ...state, ...census }
    })
    if (digest.reply) this.#ask(to, { reply: false, isDetailed: false }, sink)
  }
}

function* framed(cells: readonly Cell[]): Generator<MapChange[]> {
  let changes: MapChange[] = []
  let bytes = 0
  for (const cell of cells) {
    changes.push({ key: cell.key, cell, over: [] })
    bytes +=
      cell.key.length + cell.value.length + (cell.writer === changes.at(-2)?.cell?.writer ? 0 : cell.writer.length)
    if (bytes < FRAME_BYTES) continue
    yield changes
    changes = []
    bytes = 0
  }
  if (changes.length > 0) yield changes
}
