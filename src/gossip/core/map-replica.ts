/** State machine that reconciles the replicas of one gossip map. */

import type { Cell, MapChange, MapDigest, MapMessage } from '../../../protocols/gossip/messages.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import { pick } from '../../base/core/pick.ts'
import type { ObservedRemoveMap } from './observed-remove-map.ts'

export type ReplicaInput =
  /** Starts a round with one of the peers that have the map open. */
  | { kind: 'round'; peers: readonly string[] }
  /** Requests the full state of peer `of`. */
  | { kind: 'fetch'; of: string }
  | { kind: 'receive'; from: string; message: MapMessage }

export type ReplicaEffect =
  | { kind: 'send'; to: string; message: MapMessage }
  /** This replica has everything that `from` had when it answered. */
  | { kind: 'caught-up'; from: string }

/** Size limits for one answer and for one frame of it. They match a link's credit and batch size. */
const ANSWER_BYTES = 2 ** 20
const FRAME_BYTES = 48 * 1_024

/**
 * Anti-entropy for a map. Each round compares it with one peer: first the overall fingerprint, then the bucket
 * fingerprints, then the live dots of the buckets that differ. A new replica fetches the whole map in the same way.
 */
export class MapReplica implements Machine<ReplicaInput, ReplicaEffect> {
  readonly #name: string
  readonly #map: ObservedRemoveMap
  readonly #random: Random
  /** The local fingerprint at the time of the last request. */
  #askedAt = -1

  constructor(name: string, map: ObservedRemoveMap, random: Random) {
    this.#name = name
    this.#map = map
    this.#random = random
  }

  handle(input: ReplicaInput, _now: number, sink: Sink<ReplicaEffect>): void {
    if (input.kind === 'fetch') this.#ask(input.of, true, sink)
    else if (input.kind === 'receive') this.#receive(input.from, input.message, sink)
    else {
      const message = { kind: 'map-compare', map: this.#name, sum: this.#map.sum } as const
      for (const to of pick(input.peers, 1, this.#random)) sink.push({ kind: 'send', to, message })
    }
  }

  #receive(from: string, message: MapMessage, sink: Sink<ReplicaEffect>): void {
    switch (message.kind) {
      case 'map-compare':
        if (message.sum !== this.#map.sum) this.#ask(from, true, sink)
        break
      case 'map-digest':
        this.#answer(from, message, sink)
        break
      case 'map-changes':
        for (const change of message.changes) this.#map.join(change)
        break
      case 'map-census':
        this.#map.take(message)
        if (message.whole) sink.push({ kind: 'caught-up', from })
        // Continue only after progress, since a full map would ask forever.
        else if (this.#map.sum !== this.#askedAt) this.#ask(from, false, sink)
        break
    }
  }

  #ask(to: string, reply: boolean, sink: Sink<ReplicaEffect>): void {
    this.#askedAt = this.#map.sum
    sink.push({ kind: 'send', to, message: { kind: 'map-digest', map: this.#name, reply, ...this.#map.digest() } })
  }

  #answer(to: string, digest: MapDigest, sink: Sink<ReplicaEffect>): void {
    const map = this.#name
    const { cells, ...census } = this.#map.answer(digest, ANSWER_BYTES)
    for (const changes of framed(cells)) sink.push({ kind: 'send', to, message: { kind: 'map-changes', map, changes } })
    sink.push({ kind: 'send', to, message: { kind: 'map-census', map, seen: this.#map.seen(), ...census } })
    if (digest.reply) this.#ask(to, false, sink)
  }
}

function* framed(cells: readonly Cell[]): Generator<MapChange[]> {
  let changes: MapChange[] = []
  let bytes = 0
  for (const cell of cells) {
    changes.push({ key: cell.key, cell, over: [] })
    bytes += cell.key.length + cell.value.length
    if (bytes < FRAME_BYTES) continue
    yield changes
    changes = []
    bytes = 0
  }
  if (changes.length > 0) yield changes
}
