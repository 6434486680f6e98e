/** Implements the ContentRouting port on libp2p's Kademlia DHT. */

import type { KadDHT, QueryEvent } from '@libp2p/kad-dht'
import { CID } from 'multiformats/cid'
import * as raw from 'multiformats/codecs/raw'
import { sha256 } from 'multiformats/hashes/sha2'
import { MeshError } from '../../protocols/errors.ts'
import { afterStall } from '../base/deadline.ts'
import type { ContentRouting, WaitOptions } from '../base/ports.ts'
import { systemClock } from '../system/clock.ts'
import { aborted, textOf } from './errors.ts'
import type { HostLimits } from './limits.ts'

/** Requests that restart a query's timeout. An honest query needs fewer, but a peer can keep naming further peers. */
const MAX_REQUESTS = 128
/** A query starts with 8 peers of the routing table. If all of them have gone, it starts again with the next ones. */
const MAX_STARTS = 8

export class KademliaRouting implements ContentRouting {
  readonly #dht: KadDHT
  readonly #limits: HostLimits
  readonly #selectors = new Map<string, (key: string, values: Uint8Array[]) => number>()

  constructor(dht: KadDHT, limits: HostLimits) {
    this.#dht = dht
    this.#limits = limits
  }

  async provide(key: string, options: WaitOptions = {}): Promise<void> {
    const cid = await cidOf(key)
    let storedCount = 0
    const events = this.#query(`Providing ${key}`, options, (signal) => this.#dht.provide(cid, { signal }))
    for await (const event of events) {
      if (event.name === 'PEER_RESPONSE' && event.messageName === 'ADD_PROVIDER') storedCount++
    }
    if (storedCount === 0)
      throw new MeshError('ERR_PEER_UNREACHABLE', `No peer accepted the provider record for ${key}`)
  }

  /** Stops republishing. Records on other peers remain until they expire. */
  async withdraw(key: string): Promise<void> {
    await this.#dht.cancelReprovide(await cidOf(key))
  }

  async *findProviders(key: string, options: WaitOptions = {}): AsyncIterable<string> {
    const what = `Looking for providers of ${key}`
    const cid = await cidOf(key)
    const seen = new Set<string>()
    let isAnswered = false
    for await (const event of this.#query(what, options, (signal) => this.#dht.findProviders(cid, { signal }))) {
      // The local records arrive as a response without a path.
      isAnswered ||= event.name === 'PEER_RESPONSE' && event.path.index >= 0
      if (event.name !== 'PROVIDER') continue
      for (const { id } of event.providers) {
        const peer = id.toString()
        if (seen.has(peer)) continue
        seen.add(peer)
        yield peer
      }
    }
    if (!isAnswered) throw new MeshError('ERR_PEER_UNREACHABLE', `${what} reached no peer`)
  }

  async put(key: string, value: Uint8Array, options: WaitOptions = {}): Promise<number> {
    let taken = 0
    const events = this.#query(`Storing ${key}`, options, (signal) => this.#dht.put(bytesOf(key), value, { signal }))
    for await (const event of events) {
      if (event.name === 'PEER_RESPONSE' && event.messageName === 'PUT_VALUE') taken++
    }
    return taken
  }

  async get(key: string, options: WaitOptions = {}): Promise<Uint8Array | undefined> {
    const seen: Uint8Array[] = []
    let best: Uint8Array | undefined
    try {
      const events = this.#query(`Fetching ${key}`, options, (signal) => this.#dht.get(bytesOf(key), { signal }))
      for await (const event of events) {
        if (event.name === 'VALUE') best = event.value
        else if (event.name === 'PEER_RESPONSE' && event.record !== undefined) seen.push(event.record.value)
      }
    } catch (error) {
      // The DHT also repairs peers with stale values, and fails the whole query if one of them has left.
      if (seen.length === 0 || options.signal?.aborted === true) throw error
    }
    return best ?? seen[this.#choose(key, seen)]
  }

  #choose(key: string, values: Uint8Array[]): number {
    return this.#selectors.get(key.split('/')[1] ?? '')?.(key, values) ?? 0
  }

  validate(prefix: string, check: (key: string, value: Uint8Array) => Promise<boolean>): void {
    this.#dht.validators[bare(prefix)] = async (key, value) => {
      if (!(await check(textOfKey(key), value))) throw new MeshError('ERR_UNTRUSTED', `Record under ${prefix} refused`)
    }
  }

  select(prefix: string, choose: (key: string, values: Uint8Array[]) => number): void {
    this.#selectors.set(bare(prefix), choose)
    this.#dht.selectors[bare(prefix)] = (key, values) => choose(textOfKey(key), values)
  }

  /** Runs a query until it has had no request in flight for the query timeout. Each request has its own timeout. */
  async *#query(
    what: string,
    options: WaitOptions,
    run: (signal: AbortSignal) => AsyncIterable<QueryEvent>
  ): AsyncIterable<QueryEvent> {
    const stalled = new AbortController()
    const signal = options.signal === undefined ? stalled.signal : AbortSignal.any([stalled.signal, options.signal])
    let [answers, failures, inFlight] = [0, 0, 0]
    let endedAt = Number.NEGATIVE_INFINITY
    const isBounded = (): boolean => answers + failures <= MAX_REQUESTS
    const movedAt = (): number => (inFlight > 0 && isBounded() ? systemClock.monotonic() : endedAt)
    const timer = afterStall(systemClock, this.#limits.queryTimeout, movedAt, () => stalled.abort())
    try {
      for (let starts = 0; starts < MAX_STARTS && answers === 0; starts++) {
        for await (const event of run(signal)) {
          if (event.name === 'DIAL_PEER') inFlight++
          else if (event.name === 'QUERY_ERROR' || (event.name === 'PEER_RESPONSE' && event.path.index >= 0)) {
            inFlight = Math.max(0, inFlight - 1)
            if (event.name === 'QUERY_ERROR') failures++
            else answers++
            if (isBounded()) endedAt = systemClock.monotonic()
          }
          yield event
        }
        if (failures === 0) break
      }
      timer.cancel()
    } catch (cause) {
      throw this.#failure(what, options, signal, cause)
    } finally {
      // A query that is left early keeps its timer, which ends the requests still in flight.
      inFlight = 0
    }
  }

  #failure(what: string, options: WaitOptions, signal: AbortSignal, cause: unknown): MeshError {
    if (cause instanceof MeshError) return cause
    if (options.signal?.aborted === true) return aborted(what, options.signal)
    if (signal.aborted) {
      return new MeshError('ERR_TIMEOUT', `${what} got no answer for ${this.#limits.queryTimeout} ms`, { cause })
    }
    return new MeshError('ERR_PEER_UNREACHABLE', `${what} failed: ${textOf(cause)}`, { cause })
  }
}

async function cidOf(key: string): Promise<CID> {
  return CID.createV1(raw.code, await sha256.digest(bytesOf(key)))
}

/** libp2p looks up validators by the key's first segment, without slashes. */
function bare(prefix: string): string {
  return prefix.replaceAll('/', '')
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()
const bytesOf = (key: string): Uint8Array => encoder.encode(key)
const textOfKey = (key: Uint8Array): string => decoder.decode(key)
