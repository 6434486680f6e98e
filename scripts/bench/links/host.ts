/** The process of one host on an emulated link. It runs the workloads, which are the same for every contender. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { loadLinkPeer } from '../harness/peer-clients.ts'
import { serveCalls } from '../harness/serve-calls.ts'
import type { Job } from '../harness/types.ts'
import { type Endpoint, type HostName, type LinkContender, type Listening, machineTime } from './types.ts'

/** The pause between two small requests or tokens, in ms. */
const PAUSE_MS = 100

const CONTENDERS: Record<string, () => Promise<LinkContender>> = {
  ours: async () => (await import('./mesh.ts')).linkContender,
  tcp: async () => (await import('./tcp.ts')).linkContender,
  nats: () => loadLinkPeer('nats-link')
}

const endpoints = new Map<string, Endpoint>()
let uploadedBytes = 0
let nextDial: Promise<number> | undefined

async function* tokens(): AsyncIterable<number> {
  for (;;) yield await sleep(PAUSE_MS).then(machineTime)
}

/** Calls `action` at a fixed rate until `end` settles. It awaits no call, so a stall delays every call made during it. */
async function repeatUntil<T>(end: Promise<T>, action: () => unknown): Promise<T> {
  using _timer = setInterval(action, PAUSE_MS)
  return await end
}

const calls = {
  async listen(contender: string, ip: string, bytes: number): Promise<Listening> {
    const service = { file: randomBytes(bytes), tokens, onUpload: (size: number) => void (uploadedBytes += size) }
    const { endpoint, ...listening } = await (await CONTENDERS[contender]!()).listen(ip, service)
    if (endpoint !== undefined) endpoints.set(contender, endpoint)
    return listening
  },

  async connect(contender: string, name: HostName, address: string): Promise<void> {
    endpoints.set(contender, await (await CONTENDERS[contender]!()).connect(name, address))
  },

  /** Sends small requests until one is answered, and resolves with the time of that answer. */
  reach(contender: string, to: HostName): Promise<number> {
    const answered = Promise.withResolvers<number>()
    const endpoint = endpoints.get(contender)!
    return repeatUntil(answered.promise, () =>
      endpoint.ping(to).then(
        () => answered.resolve(machineTime()),
        () => {}
      )
    )
  },

  /** Resolves with the duration in seconds. */
  async transfer({ contender, pattern, messages, bytes, inFlight }: Job): Promise<number> {
    const endpoint = endpoints.get(contender)!
    const data = randomBytes(bytes)
    let started = 0
    const loop = async (): Promise<void> => {
      while (started++ < messages) {
        if (pattern === 'acknowledged') await endpoint.upload(data)
        else assert.equal(await endpoint.download(bytes), bytes)
      }
    }
    const from = machineTime()
    await Promise.all(Array.from({ length: inFlight }, loop))
    return (machineTime() - from) / 1_000
  },

  uploadedBytes: async (): Promise<number> => uploadedBytes,

  /** The latencies, in ms, of the requests and tokens that start during one download. Any failure fails the call. */
  async smallCalls({
    contender,
    beside = contender,
    bytes
  }: Job): Promise<{ seconds: number; requests: number[]; tokens: number[] }> {
    const endpoint = endpoints.get(contender)!
    const stream = endpoint.tokens!()[Symbol.asyncIterator]()
    await stream.next()
    const from = machineTime()
    let to = Infinity
    const download = endpoints
      .get(beside)!
      .download(bytes)
      .finally(() => (to = machineTime()))
    const ask = async (): Promise<number[]> => {
      const replies: Promise<number | Error>[] = []
      await repeatUntil(download, () => {
        const sentAt = machineTime()
        replies.push(
          endpoint.ping('cloud').then(
            () => machineTime() - sentAt,
            (error: Error) => error
          )
        )
      })
      const outcomes = await Promise.all(replies)
      const errors = outcomes.filter((outcome) => typeof outcome !== 'number')
      assert(errors.length === 0, `${errors.length} of ${outcomes.length} small requests failed: ${errors[0]}`)
      return outcomes as number[]
    }
    const read = async (): Promise<number[]> => {
      const latencies: number[] = []
      for (;;) {
        const { done, value: producedAt } = await stream.next()
        assert(!done, 'The token stream ended before the download.')
        if (producedAt > to) return latencies
        latencies.push(machineTime() - producedAt)
      }
    }
    const [received, requests, tokens] = await Promise.all([download, ask(), read()])
    assert.equal(received, bytes)
    return { seconds: (to - from) / 1_000, requests, tokens }
  },

  /** Starts to watch for the next TCP connection from this process to `ip`. */
  async watchDials(ip: string): Promise<void> {
    nextDial = new Promise((resolve) => {
      subscribe('net.client.socket', (message) => {
        const { socket } = message as { socket: Socket }
        const dialledAt = machineTime()
        socket.once('connect', () => socket.remoteAddress === ip && resolve(dialledAt))
      })
    })
  },

  /** Resolves with the start of that dial. It sends requests meanwhile, because an idle host would notice nothing. */
  redial(contender: string): Promise<number> {
    const endpoint = endpoints.get(contender)!
    return repeatUntil(nextDial!, () => endpoint.ping('cloud').catch(() => {}))
  }
}

export type HostCalls = typeof calls

serveCalls(calls)
