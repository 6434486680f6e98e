/** Matches peers against a list of PeerIds, IP addresses and subnets. */

import { BlockList, isIPv6 } from 'node:net'

/** Either field may be unknown at the current stage of a connection. */
export interface PeerOrigin {
  readonly peer?: string | undefined
  readonly ip?: string | undefined
}

export class PeerList {
  readonly #peers = new Set<string>()
  readonly #subnets = new BlockList()
  #hasSubnets = false

  constructor(entries: readonly string[]) {
    for (const entry of entries) {
      const [ip, bits] = entry.split('/')
      if (!/[.:]/.test(entry)) this.#peers.add(entry)
      else {
        const family = isIPv6(ip!) ? 'ipv6' : 'ipv4'
        this.#subnets.addSubnet(ip!, Number(bits ?? (family === 'ipv6' ? 128 : 32)), family)
        this.#hasSubnets = true
      }
    }
  }

  has({ peer, ip }: PeerOrigin): boolean {
    if (peer !== undefined && this.#peers.has(peer)) return true
    return ip !== undefined && this.#hasSubnets && this.#subnets.check(ip, isIPv6(ip) ? 'ipv6' : 'ipv4')
  }

  /** Whether the list could still match once the missing field is known. */
  mayHave(who: PeerOrigin): boolean {
    if (this.has(who)) return true
    return (who.peer === undefined && this.#peers.size > 0) || (who.ip === undefined && this.#hasSubnets)
  }
}
