/** Orders addresses by the chance that another machine reaches them. */

import { isPrivateIp } from '@libp2p/utils'

const LOOPBACK = /^(?:127\.|::1$|localhost$)/
/** A host that has the first address of a private network is usually the gateway of its own containers. */
const GATEWAY = /(?:\.|::)1$/

/** The IP address or name at the start of a multiaddr. */
export function hostIn(address: string): string {
  return address.split('/', 3)[2] ?? ''
}

export function portIn(address: string): string | undefined {
  return address.split('/', 5)[4]
}

export function isLoopback(address: string): boolean {
  return LOOPBACK.test(hostIn(address))
}

/** Lower is better: names and public addresses, private ones, those of container networks, and loopback. */
export function scopeOf(address: string): number {
  const host = hostIn(address)
  if (isLoopback(address)) return 3
  if (isPrivateIp(host) !== true) return 0
  return GATEWAY.test(host) ? 2 : 1
}

/** Takes one item of each group in turn, so that any prefix of the result covers as many groups as possible. */
export function interleave<T>(items: readonly T[], groupOf: (item: T) => unknown): T[] {
  return [...Map.groupBy(items, groupOf).values()]
    .flatMap((group) => group.map((item, turn) => ({ item, turn })))
    .sort((a, b) => a.turn - b.turn)
    .map(({ item }) => item)
}
