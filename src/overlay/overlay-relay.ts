import { type DetourRequest, decodeRequest, encodeRequest } from '../../protocols/detour/codec.ts'
import { ANSWER, DETOUR, MAX_RELAYS, SOUGHT } from '../../protocols/detour/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Channel, Clock, Host, RandomSource, WaitOptions } from '../base/ports.ts'
import { PeerQuota } from '../network/core/peer-quota.ts'
import type { RelayConfig } from '../network/relay.ts'

/** Neighbours that one node asks for a way, one after the other. */
const TRIES = 3
/** ms that each step of a way may take to be found: a dial. With three steps it is less than a link waits for. */
const STEP = 3_000
/** Connections of others that lead over this node at once. */
const MAX_RELAYED = 256

export interface DetourComponents {
  host: Host
  clock: Clock
  rng: RandomSource
  /** Whom to ask for a way. */
  neighbours: () => readonly string[]
  /** Whom others may reach over this node, and how much it passes on: what holds for circuits holds for detours. */
  relay: RelayConfig
}

/** Finds ways over the overlay to peers that cannot be dialled, and is part of others'. */
export class OverlayRelay {
  readonly #components: DetourComponents
  readonly #sought: PeerQuota
  #relayed = 0

  constructor(components: DetourComponents) {
    this.#components = components
    this.#sought = new PeerQuota(SOUGHT, components.clock.monotonic())
    const { host } = components
    host.handle(DETOUR, (channel) => void this.#accept(channel))
    host.detour = (target, options) => this.#search({ target, ttl: MAX_RELAYS - 1, path: [] }, options)
  }

  /** Asks some neighbours that are not on the way already. Rejects with `ERR_PEER_UNREACHABLE`. */
  async #search({ target, ttl, path }: DetourRequest, { signal }: WaitOptions): Promise<Channel> {
    const { host, neighbours, rng } = this.#components
    const open = neighbours().filter((peer) => peer !== target && !path.includes(peer))
    for (let tries = 0; tries < TRIES && open.length > 0 && signal?.aborted !== true; tries++) {
      const [next] = open.splice(Math.floor(rng.random() * open.length), 1)
      const way = await this.#ask(next!, { target, ttl, path: [...path, host.peer] }, signal)
      if (way !== undefined) return way
    }
    throw new MeshError('ERR_PEER_UNREACHABLE', `no way leads to ${target}`, { details: { peer: target } })
  }

  /** Undefined where no way leads over the peer. */
  async #ask(peer: string, request: DetourRequest, signal?: AbortSignal): Promise<Channel | undefined> {
    const { host, clock } = this.#components
    const late = new AbortController()
    const timer = clock.after(STEP * (request.ttl + 1), () => late.abort())
    const until = signal === undefined ? late.signal : AbortSignal.any([signal, late.signal])
    let channel: Channel | undefined
    try {
      channel = await host.open(peer, DETOUR, { signal: until, direct: true })
      channel.write(encodeRequest(request))
      const answer = await read(channel, (bytes) => (bytes.length > 0 ? bytes[0] : undefined), until)
      if (answer === ANSWER.through) return channel
    } catch {
      // Nobody there, no answer in time: no way.
    } finally {
      timer.cancel()
    }
    channel?.abort(new MeshError('ERR_PEER_UNREACHABLE', `no way leads over ${peer}`))
    return undefined
  }

  async #accept(channel: Channel): Promise<void> {
    const { host, clock } = this.#components
    const late = new AbortController()
    const timer = clock.after(STEP, () => late.abort())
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
    const heeded = this.#sought.take(channel.peer, 1, clock.monotonic())
    if (!serves || !heeded || path.includes(host.peer) || this.#relayed >= MAX_RELAYED) {
      refuse(channel)
      return
    }
    this.#relayed++
    const gone = new AbortController()
    channel.onClose = () => gone.abort()
    const own = { target, ttl: 0, path: [...path, host.peer] }
    const further = () => this.#search({ target, ttl: ttl - 1, path }, { signal: gone.signal }).catch(() => undefined)
    // Most who cannot be reached are dead: only the first on a way tries to dial them.
    const near = host.isConnected(target) || path.length === 1
    const direct = near ? await this.#ask(target, own, gone.signal) : undefined
    const onward = direct ?? (ttl > 0 ? await further() : undefined)
    if (onward === undefined || gone.signal.aborted) {
      this.#relayed--
      onward?.abort(new MeshError('ERR_LINK_CLOSED', 'nobody needs the way any more'))
      refuse(channel)
      return
    }
    this.#join(channel, onward)
    channel.write(Uint8Array.of(ANSWER.through))
  }

  /** Hands on what comes at either end, no faster than the other takes it, for as long and as much as the node relays. */
  #join(a: Channel, b: Channel): void {
    const { clock, relay } = this.#components
    const { connectionBytes = Number.POSITIVE_INFINITY, connectionTime } = relay
    const cut = (): void => a.abort(new MeshError('ERR_LIMIT', 'the way was used as much as its relay allows'))
    const timer = connectionTime === undefined ? undefined : clock.after(connectionTime, cut)
    let passed = 0
    let open = true
    for (const [from, to] of [
      [a, b],
      [b, a]
    ] as const) {
      from.onBytes = (bytes) => {
        passed += bytes.length
        if (passed > connectionBytes) cut()
        else if (!to.write(bytes)) from.pause()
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

/** Whoever asked need not hold on to the stream, nor may it. */
function refuse(channel: Channel): void {
  channel.write(Uint8Array.of(ANSWER.none))
  void channel.close()
}

/** The first thing that comes over a channel, once it is whole. Its owner sets the callbacks anew. */
function read<T>(channel: Channel, decode: (bytes: Uint8Array) => T | undefined, signal: AbortSignal): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>()
  let bytes = new Uint8Array(0)
  const lost = (): void => reject(new MeshError('ERR_LINK_CLOSED', 'the stream ended before it said anything'))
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
