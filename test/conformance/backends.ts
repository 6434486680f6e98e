import { setTimeout as sleep } from 'node:timers/promises'
import type { Network } from '../../src/base/ports.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { createLibp2pNetwork, type NetworkOptions } from '../../src/network/network.ts'
import { World, type WorldOptions } from '../../src/testing/world.ts'

/** A set of networks that know each other's addresses, with wait helpers for their clock. */
export interface Backend {
  networks: Network[]
  run<T>(promise: Promise<T>): Promise<T>
  /** Waits until the condition holds. The test's timeout bounds the wait. */
  until(condition: () => boolean): Promise<void>
  /** Retries `work` until it succeeds. */
  eventually<T>(work: () => Promise<T>): Promise<T>
  /** Waits for all data in flight to arrive. */
  quiet(): Promise<void>
  stop(): Promise<void>
}

/** Every port test runs on libp2p over loopback and on the simulation, so that the two behave alike. */
const QUIC = '/ip4/127.0.0.1/udp/0/quic-v1'
const TCP = '/ip4/127.0.0.1/tcp/0'

export const backends: Record<string, (count: number) => Promise<Backend>> = {
  'the simulated network': (count) => simulated(count),
  'libp2p on loopback': (count) => loopback(count, { listen: [TCP] }),
  'libp2p with the stock Noise and Yamux': (count) => loopback(count, { listen: [TCP], implementation: 'stock' }),
  'libp2p over QUIC alone': (count) => loopback(count, { listen: [QUIC], tcp: false, quic: true })
}

/** The simulated network queues nothing unless its bandwidth is limited. */
export const limitedBackends: typeof backends = {
  ...backends,
  'the simulated network with limited bandwidth': (count) => simulated(count, { bandwidth: 1_000_000 })
}

/** Hosts that offer two transports each. */
export const crossings: typeof backends = {
  'the simulated network': (count) => simulated(count, { transports: ['tcp', 'quic'] }),
  'libp2p on loopback': (count) => loopback(count, { listen: [QUIC, TCP], quic: true })
}

async function simulated(count: number, options: WorldOptions = {}): Promise<Backend> {
  const world = new World({ seed: 1, loss: 0.01, latency: [1, 20], ...options })
  const networks: Network[] = []
  for (let i = 0; i < count; i++) networks.push((await world.place(`host-${i}`)).network)
  await introduce(networks)
  return {
    networks,
    run: (promise) => world.time.run(promise, 60_000),
    async until(condition) {
      while (!condition()) await world.time.advance(10)
    },
    async eventually(work) {
      for (;;) {
        const result = await settle(world.time.run(work(), 60_000))
        if (result.done) return result.value
        await world.time.advance(100)
      }
    },
    quiet: () => world.time.advance(5_000),
    async stop() {
      for (const { host } of networks) await host.stop()
    }
  }
}

async function loopback(count: number, options: Omit<NetworkOptions, 'identity'>): Promise<Backend> {
  const networks: Network[] = []
  for (let i = 0; i < count; i++) {
    networks.push(await createLibp2pNetwork({ identity: await loadIdentity(), ...options }))
  }
  await introduce(networks)
  return {
    networks,
    run: (promise) => promise,
    async until(condition) {
      while (!condition()) await sleep(5)
    },
    async eventually(work) {
      for (;;) {
        const result = await settle(work())
        if (result.done) return result.value
        await sleep(50)
      }
    },
    quiet: () => sleep(100),
    async stop() {
      await Promise.all(networks.map(({ host }) => host.stop()))
    }
  }
}

async function introduce(networks: Network[]): Promise<void> {
  for (const { host } of networks) await host.start()
  for (const { host } of networks) for (const other of networks) host.learn(other.host.peer, other.host.addresses())
}

async function settle<T>(promise: Promise<T>): Promise<{ done: true; value: T } | { done: false }> {
  return promise.then(
    (value) => ({ done: true, value }),
    () => ({ done: false })
  )
}
