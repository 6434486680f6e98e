/**
 * A test network of hosts behind NAT routers (namespaces `'home-0'`, …) and public hosts (`'public-0'`, …). The routers
 * drop unsolicited traffic.
 */

import { Namespaces } from './namespaces.ts'

/** Whether a router preserves source ports or picks a random one per destination. */
export type NatType = 'preserving' | 'symmetric'

export type HostPlace = `home-${number}` | `public-${number}`

/** The link between a router and the internet. Each figure applies to both directions. */
export interface AccessLink {
  bitsPerSecond: number
  /** In ms, while the link is idle. Default 0. */
  roundTrip?: number
  /** The packet loss ratio, in [0, 1). Default 0. */
  loss?: number
}

const PUBLIC = '55.0.0'
const PACKET_BYTES = 1_514
/** A router queues these bytes, plus the traffic of one round trip or of `MIN_QUEUE_MS`, whichever is longer. */
const BASE_QUEUE_BYTES = 32 * 1_024
const MIN_QUEUE_MS = 100
/** Above this rate, forwarding single packets would take most of a core. */
const MAX_UNBATCHED_BITS_PER_SECOND = 100e6

export class NatNetwork implements AsyncDisposable {
  readonly #spaces = new Namespaces()
  readonly #publicHosts: HostPlace[] = []

  static async create(publicHosts: number, translations: readonly NatType[]): Promise<NatNetwork> {
    const homes = new NatNetwork()
    try {
      await homes.#spaces.addSwitch('internet')
      for (let i = 0; i < publicHosts; i++) await homes.#addPublic(i)
      for (const [i, translation] of translations.entries()) await homes.#addHome(i, translation)
      return homes
    } catch (error) {
      await homes[Symbol.asyncDispose]()
      throw error
    }
  }

  namespace(place: HostPlace): string {
    return this.#spaces.nameOf(place)
  }

  publicAddress(i: number): string {
    return `${PUBLIC}.${i + 1}`
  }

  /** The host's public address. */
  routerAddress(i: number): string {
    return `${PUBLIC}.${i + 101}`
  }

  /** Blocks direct traffic between the private networks until `join`. */
  async part(one: number, other: number): Promise<void> {
    await this.block(one, this.routerAddress(other))
  }

  /** Makes a router drop the traffic to an IP address until `join`. */
  async block(router: number, ip: string): Promise<void> {
    await this.#spaces.nft(`router-${router}`, `add rule ip home apart ip daddr ${ip} drop`)
  }

  /** Gives a host addresses within 172.16.0.0/12, as container networks do. Its packets to other such addresses vanish. */
  async addAddresses(host: HostPlace, ips: readonly string[]): Promise<void> {
    for (const ip of ips) await this.#spaces.ip(host, `addr add ${ip}/32 dev eth0`)
    await this.#spaces.ip(host, 'neigh add 172.31.0.2 lladdr 02:00:00:00:00:01 dev eth0')
    await this.#spaces.ip(host, 'route add 172.16.0.0/12 via 172.31.0.2 dev eth0 onlink')
  }

  async join(one: number): Promise<void> {
    await this.#spaces.nft(`router-${one}`, 'flush chain ip home apart')
  }

  /** Limits a router's link. Call it once, before the hosts connect. Needs `tc`, and for a delay the VDE programs. */
  async shape(i: number, { bitsPerSecond, roundTrip = 0, loss = 0 }: AccessLink): Promise<void> {
    const [spaces, home, router] = [this.#spaces, `home-${i}`, `router-${i}`]
    const bytesIn = (ms: number): number => Math.round((bitsPerSecond / 8_000) * ms)
    const burst = Math.max(2 * PACKET_BYTES, bytesIn(4))
    const limit = BASE_QUEUE_BYTES + bytesIn(Math.max(MIN_QUEUE_MS, roundTrip))
    for (const side of ['wan', 'lan']) {
      const bucket = `qdisc add dev ${side} root tbf rate ${bitsPerSecond}bit burst ${burst} limit ${limit}`
      await spaces.exec(router, 'tc', ...bucket.split(' '))
    }
    if (roundTrip > 0) await spaces.delay(router, 'wan', 'internet', roundTrip / 2)
    if (loss > 0) {
      await spaces.nft(router, `add rule ip home loss numgen random mod 1000 < ${Math.round(loss * 1_000)} drop`)
    }
    // Most hosts use CUBIC. This machine's default may be BBR, which neither fills queues nor slows down on loss.
    await spaces.ip(home, `route replace default via 10.0.${i}.1 congctl cubic`)
    for (const host of this.#publicHosts) {
      await spaces.ip(host, `route add ${this.routerAddress(i)} dev eth0 congctl cubic`)
    }
    // With segmentation offload, up to 64 KiB would be dropped and counted as one packet.
    if (loss > 0 || bitsPerSecond <= MAX_UNBATCHED_BITS_PER_SECOND) {
      for (const host of [home, ...this.#publicHosts]) await spaces.ip(host, 'link set eth0 gso_max_segs 1')
    }
  }

  /**
   * Makes a router forget its translations. Behind a symmetric NAT, the host's connections are then reset when it next
   * sends, while their other ends stay open and hear nothing. Needs `conntrack`.
   */
  async restartRouter(i: number): Promise<void> {
    await this.#spaces.exec(`router-${i}`, 'conntrack', '--flush')
  }

  /** Takes a host to the network of another router, where it gets a new address. */
  async move(home: number, router: number): Promise<void> {
    const place = `home-${home}`
    await this.#spaces.ip(place, 'link del eth0')
    await this.#spaces.plug(place, 'eth0', `10.0.${router}.${home + 100}/24`, `lan-${router}`)
    await this.#spaces.ip(place, `route add default via 10.0.${router}.1`)
  }

  /** Makes a router drop all traffic until `join`. Its hosts keep their addresses and get no error. */
  async disconnect(i: number): Promise<void> {
    await this.#spaces.nft(`router-${i}`, 'add rule ip home apart drop')
  }

  /** The bytes that a host has sent, including headers, acknowledgements and packets that were lost later. */
  sentBytes(host: HostPlace): Promise<number> {
    return this.#spaces.sentBytes(host, 'eth0')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#spaces[Symbol.asyncDispose]()
  }

  async #addPublic(i: number): Promise<void> {
    this.#publicHosts.push(`public-${i}`)
    await this.#spaces.add(`public-${i}`)
    await this.#spaces.plug(`public-${i}`, 'eth0', `${this.publicAddress(i)}/24`, 'internet')
  }

  async #addHome(i: number, translation: NatType): Promise<void> {
    const [home, router, lan] = [`home-${i}`, `router-${i}`, `lan-${i}`]
    const spaces = this.#spaces
    await spaces.addSwitch(lan)
    await spaces.add(router)
    await spaces.add(home)
    await spaces.plug(router, 'wan', `${this.routerAddress(i)}/24`, 'internet')
    await spaces.plug(router, 'lan', `10.0.${i}.1/24`, lan)
    await spaces.plug(home, 'eth0', `10.0.${i}.2/24`, lan)
    await spaces.ip(home, `route add default via 10.0.${i}.1`)
    await spaces.sysctl(router, 'net.ipv4.ip_forward', 1)
    const asked = 'iifname wan ct state established,related accept; iifname wan drop;'
    const ports = translation === 'symmetric' ? 'fully-random' : ''
    await spaces.nft(
      router,
      `table ip home {
        chain out { type nat hook postrouting priority srcnat; oifname wan masquerade ${ports}; }
        chain in { type filter hook input priority filter; ${asked} }
        chain apart { type filter hook forward priority filter - 1; }
        chain loss { type filter hook forward priority filter + 1; }
        chain through { type filter hook forward priority filter; ${asked} }
      }`
    )
  }
}
