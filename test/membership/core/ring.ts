import assert from 'node:assert/strict'
import { Network, type NetworkOptions } from './network.ts'
import { assertConverges, names } from './seeds.ts'

export const PEERS = names(16)
export const FAILURE_TIMEOUT = 5_000

/** A settled ring in which each node has six neighbours. The nodes tick at different times. */
export function ring(options: NetworkOptions): Network {
  const network = new Network({ delay: [1, 10], ...options })
  for (const peer of PEERS) {
    network.feed(network.start(peer), { kind: 'sparse', sparse: true })
    network.run(network.random() * 500)
  }
  for (const [i, peer] of PEERS.entries()) {
    for (const step of [1, 2, 5]) network.connect(peer, PEERS[(i + step) % PEERS.length]!)
  }
  assertConverges(network, 10_000, 'at the start')
  network.run(20_000 + network.random() * 3_000)
  return network
}

export const eventsOf = (network: Network, kind: string) =>
  network.live().flatMap(({ events }) => events.filter((event) => event.kind === kind))

/** The ms until each survivor has reported each victim. Their connections stay half-open. */
export function detectionTimes(network: Network, victims: string[]): number[] {
  network.partition(PEERS.filter((peer) => !victims.includes(peer)))
  for (const victim of victims) network.crash(victim)
  const from = network.now
  network.run(2 * FAILURE_TIMEOUT)
  const times = eventsOf(network, 'member-down').map(({ at }) => at - from)
  assert.equal(times.length, victims.length * network.live().length)
  return times
}
