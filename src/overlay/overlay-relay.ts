/**
 * Reaches peers that cannot be dialled through a chain of overlay neighbours, and relays such connections for others.
 */

import { type DetourRequest, decodeRequest, encodeRequest } from '../../protocols/detour/codec.ts'
import { ANSWER, DETOUR, MAX_RELAYS, SOUGHT } from '../../protocols/detour/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Channel, Clock, Host, RandomSource, WaitOptions } from '../base/ports.ts'
import type { RelayConfig } from '../network/core/options.ts'
import { PeerQuota } from '../network/core/peer-quota.ts'

/** The number of neighbours tried, one after another. */
const TRIES = 3
/** Time allowed per hop, enough for a dial. Three hops fit within a link's open timeout. */
const HOP_TIMEOUT_MS = 3_000
/** Maximum connections relayed at once. */
const MAX_RELAYED = 256

export interface DetourComponents {
  host: Host
  clock: Clock
  rng: RandomSource
  /** Candidates for the next hop. */
  neighbours: () => readonly string[]
  /** The circuit relay's allow list and limits, which also apply here. */
  relay: RelayConfig
}

export class OverlayRelay {
  readonly #components: DetourComponents
  readonly #requestQuota: PeerQuota
  #relayed = 0

  constructor(components: DetourComponents) {
    this.#components = components
    this.#requestQuota = new PeerQuota(SOUGHT, components.clock.monotonic())
    const { host } = components
    host.handle(DETOUR, (channel) => void this.#accept(channel))
    host.detour = (target, options) => this.#search({ target, ttl: MAX_RELAYS - 1, path: [] }, options)
  }

  /** Tries random neighbours that are not on the path yet. Rejects with `ERR_PEER_UNREACHABLE`. */
  async #search({ target, ttl, path }: DetourRequest, { signal }: WaitOptions): Promise<Channel> {
    const { host, neighbours, rng } = this.#components
    const open = neighbours().filter((peer) => peer !== target && !path.includes(peer))
    for (let tries = 0; tries < TRIES && open.length > 0 && signal?.aborted !== true; tries++) {
      const [next] = open.splice(Math.floor(rng.random() * open.length), 1)
      const way = await this.#ask(next!, { target, ttl, path: [...path, host.peer] }, signal)
      if (way !== undefined) return way
    }
    throw new MeshError('ERR_PEER_UNREACHABLE', `No overlay path leads to ${target}.`, { details: { peer: target } })
  }

  /** Returns undefined if the peer cannot provide a path. */
  async #ask(peer: string, request: DetourRequest, signal?: AbortSignal): Promise<Channel | undefined> {
    const { host, clock } = this.#components
    const late = new AbortController()
    const timer = clock.after(HOP_TIMEOUT_MS * (request.ttl + 1), () => late.abort())
    const until = signal === undefined ? late.signal : AbortSignal.any([signal, late.signal])
    let channel: Channel | undefined
    try {
      channel = await host.open(peer, DETOUR, { signal: until, direct: true })
      channel.write(encodeRequest(request))
      const answer = await read(channel, (bytes) => (bytes.length > 0 ? bytes[0] : undefined), until)
      if (answer === ANSWER.through) return channel
    } catch {
      // The peer is unreachable or did not answer in time.
    } finally {
      timer.cancel()
    }
    channel?.abort(new MeshError('ERR_PEER_UNREACHABLE', `No overlay path leads through ${peer}.`))
    return undefined
  }

  async #accept(channel: Channel): Promise<void> {
    const { host, clock } = this.#components
    const late = new AbortController()
    const timer = clock.after(HOP_TIMEOUT_MS, () => late.abort())
    try {
      const request = await read(channel, decodeRequest, late.signal)
      if (request.target === host.peer && host.welcome !== undefined) {
        host.welcome(channel, request.path[0]!)
        channel.write(Uint8Array.of(ANSWER.through))
      } else await this.#relay(channel, request)
    } catch (error) {
      channel.abort(error as Error)
    } finally {
      timer.cancel()
    }
  }

  async #relay(channel: Channel, request: DetourRequest): Promise<void> {
    const { host, clock, relay } = this.#components
    const { target, path } = request
    const ttl = Math.min(request.ttl, MAX_RELAYS - path.length)
    const serves = relay.server && relay.peers?.includes(target) !== false
    const allowed = this.#requestQuota.take(channel.peer, 1, clock.monotonic())
    if (!serves || !allowed || path.includes(host.peer) || this.#relayed >= MAX_RELAYED) {
      // Most targets that this node has no connection to are dead, whatever the list says.
      if (relay.server && !serves && path.length === 1 && host.isConnected(target))
        await host.onRelayLimit?.(channel.peer, 'peers', target)
      refuse(channel)
      return
    }
    this.#relayed++
    const gone = new AbortController()
    channel.onClose = () => gone.abort()
    const own = { target, ttl: 0, path: [...path, host.peer] }
    const further = () => this.#search({ target, ttl: ttl - 1, path }, { signal: gone.signal }).catch(() => undefined)
    // Most unreachable targets are dead, so only the first relay tries to dial them.
    const near = host.isConnected(target) || path.length === 1
    const direct = near ? await this.#ask(target, own, gone.signal) : undefined
    const onward = direct ?? (ttl > 0 ? await further() : undefined)
    if (onward === undefined || gone.signal.aborted) {
      this.#relayed--
      onward?.abort(new MeshError('ERR_LINK_CLOSED', 'The requester abandoned the overlay path.'))
      refuse(channel)
      return
    }
    this.#join(channel, onward, request)
    channel.write(Uint8Array.of(ANSWER.through))
  }

  /** Pipes two channels into each other with backpressure, within the relay's time and byte limits. */
  #join(a: Channel, b: Channel, { target, path }: DetourRequest): void {
    const { host, clock, relay } = this.#components
    const { connectionBytes = Number.POSITIVE_INFINITY, connectionTime } = relay
    const origin = path[0]!
    let isCut = false
    const cut = async (limit: 'connectionBytes' | 'connectionTime'): Promise<void> => {
      if (isCut) return
      isCut = true
      await Promise.all([host.onRelayLimit?.(origin, limit, target), host.onRelayLimit?.(target, limit, origin)])
      a.abort(new MeshError('ERR_LIMIT', `The relayed connection reached relay.${limit}.`))
    }
    const timer =
      connectionTime === undefined ? undefined : clock.after(connectionTime, () => void cut('connectionTime'))
    let passed = 0
    let open = true
    for (const [from, to] of [
      [a, b],
      [b, a]
    ] as const) {
      from.onBytes = (bytes) => {
        passed += bytes.length
        if (passed > connectionBytes) void cut('connectionBytes')
        else if (!isCut && !to.write(bytes)) from.pause()
      }
      to.onDrain = () => from.resume()
      from.onClose = (error) => {
        if (error === undefined) void to.close()
        else to.abort(error)
        if (open) this.#relayed--
        open = false
        timer?.cancel()
      }
    }
  }
}

/** Also closes the stream, so that the requester cannot keep it open. */
function refuse(channel: Channel): void {
  channel.write(Uint8Array.of(ANSWER.none))
  void channel.close()
}

/** Reads the first message from a channel. The caller must then replace the channel's callbacks. */
function read<T>(channel: Channel, decode: (bytes: Uint8Array) => T | undefined, signal: AbortSignal): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>()
  let bytes = new Uint8Array(0)
  const lost = (): void =>
    reject(new MeshError('ERR_LINK_CLOSED', 'The relay stream closed or timed out before its first message.'))
  signal.addEventListener('abort', lost, { once: true })
  channel.onClose = lost
  channel.onBytes = (chunk) => {
    bytes = Buffer.concat([bytes, chunk])
    try {
      const value = decode(bytes)
      if (value !== undefined) resolve(value)
    } catch (error) {
      reject(error)
    }
  }
  return promise.finally(() => signal.removeEventListener('abort', lost))
}
