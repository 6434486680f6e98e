/**
 * A test network of hosts behind NAT routers (namespaces `'home-0'`, …) and public hosts (`'public-0'`, …). The routers
 * drop unsolicited traffic.
 */

import { Namespaces } from './namespaces.ts'

/** Whether a router preserves source ports or picks a random one per destination. */
export type NatType = 'preserving' | 'symmetric'

const PUBLIC = '55.0.0'

export class NatNetwork implements AsyncDisposable {
  readonly #spaces = new Namespaces()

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

  namespace(place: `home-${number}` | `public-${number}`): string {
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
    await this.#spaces.nft(`router-${one}`, `add rule ip home apart ip daddr ${this.routerAddress(other)} drop`)
  }

  async join(one: number): Promise<void> {
    await this.#spaces.nft(`router-${one}`, 'flush chain ip home apart')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#spaces[Symbol.asyncDispose]()
  }

  async #addPublic(i: number): Promise<void> {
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
    await spaces.exec(router, 'sh', '-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward')
    const asked = 'iifname wan ct state established,related accept; iifname wan drop;'
    const ports = translation === 'symmetric' ? 'fully-random' : ''
    await spaces.nft(
      router,
      `table ip home {
        chain out { type nat hook postrouting priority srcnat; oifname wan masquerade ${ports}; }
        chain in { type filter hook input priority filter; ${asked} }
        chain apart { type filter hook forward priority filter - 1; }
        chain through { type filter hook forward priority filter; ${asked} }
      }`
    )
  }
}
