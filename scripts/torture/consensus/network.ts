import { Namespaces } from '../../../test/kit/namespaces.ts'

const SWITCH = 'hub'

/** Puts hosts in network namespaces on one bridge, and partitions them with nftables. */
export class Network implements AsyncDisposable {
  readonly #spaces = new Namespaces()
  readonly #hosts: number

  private constructor(hosts: number) {
    this.#hosts = hosts
  }

  /** Returns undefined if this process cannot create network namespaces. */
  static async create(hosts: number): Promise<Network | undefined> {
    const network = new Network(hosts)
    try {
      await network.#create()
      return network
    } catch {
      await network[Symbol.asyncDispose]()
      return undefined
    }
  }

  /** Returns the name of a host's network namespace. */
  namespace(host: number): string {
    return this.#spaces.nameOf(String(host))
  }

  address(host: number): string {
    return `10.213.77.${host + 1}`
  }

  /** Drops packets from `from` to `to`, in that direction only. */
  async cut(from: number, to: number): Promise<void> {
    await this.#spaces.nft(to, `add rule inet cuts in ip saddr ${this.address(from)} drop`)
  }

  async heal(): Promise<void> {
    await Promise.all(this.#all.map((host) => this.#spaces.nft(host, 'flush chain inet cuts in')))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#spaces[Symbol.asyncDispose]()
  }

  get #all(): number[] {
    return Array.from({ length: this.#hosts }, (_, host) => host)
  }

  async #create(): Promise<void> {
    await this.#spaces.addSwitch(SWITCH)
    for (const host of this.#all) {
      await this.#spaces.add(host)
      await this.#spaces.plug(host, 'eth0', `${this.address(host)}/24`, SWITCH)
      await this.#spaces.nft(host, 'add table inet cuts; add chain inet cuts in { type filter hook input priority 0; }')
    }
  }
}
