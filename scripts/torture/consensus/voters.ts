import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type HostProcess, hostProcess } from '../../../test/kit/host-process.ts'
import { Network } from './network.ts'

export type Host = HostProcess<typeof import('./host-script.ts')>

const HOST_SCRIPT = new URL('./host-script.ts', import.meta.url)
const PORT = 4_101

/**
 * The voter and client processes. Voters lose unsynced writes when killed. Each process has its own network namespace
 * if permitted, and uses loopback otherwise.
 */
export class Voters implements AsyncDisposable {
  readonly hosts: Host[] = []
  readonly count: number
  /** Undefined if network namespaces are unavailable. */
  readonly network: Network | undefined
  readonly #folder: string
  readonly #all: number

  private constructor(count: number, all: number, network: Network | undefined, folder: string) {
    this.count = count
    this.#all = all
    this.network = network
    this.#folder = folder
  }

  static async start(count: number, clients: number): Promise<Voters> {
    const all = count + clients
    const folder = await mkdtemp(join(tmpdir(), 'phoenix-voters-'))
    const voters = new Voters(count, all, await Network.create(all), folder)
    try {
      const begin = async (i: number): Promise<void> => void (voters.hosts[i] = await voters.#start(i))
      await begin(0)
      const begun = await Promise.allSettled(Array.from({ length: all - 1 }, (_, i) => begin(i + 1)))
      for (const one of begun) if (one.status === 'rejected') throw one.reason
      await Promise.all(voters.hosts.map((host) => host.call('open', voters.#peers)))
      return voters
    } catch (error) {
      await voters[Symbol.asyncDispose]()
      throw error
    }
  }

  get indexes(): number[] {
    return Array.from({ length: this.count }, (_, i) => i)
  }

  get clients(): Host[] {
    return this.hosts.slice(this.count)
  }

  get #peers(): string[] {
    return this.hosts.slice(0, this.count).map(({ peerId }) => peerId)
  }

  /** Returns a path next to the hosts' data folders. */
  path(name: string): string {
    return join(this.#folder, name)
  }

  /** Returns the leader according to the clients, or undefined if they know none. */
  async leader(): Promise<number | undefined> {
    for (const client of this.clients) {
      const at = this.#peers.indexOf((await client.call('status')).leader ?? '')
      if (at >= 0) return at
    }
    return undefined
  }

  async kill(...which: number[]): Promise<void> {
    await Promise.all(which.map((i) => this.hosts[i]!.kill()))
  }

  /** Restarts hosts on their existing data folders. */
  async restart(...which: number[]): Promise<void> {
    await Promise.all(
      which.map(async (i) => {
        const host = await this.#start(i)
        await host.call('open', this.#peers)
        this.hosts[i] = host
      })
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.hosts.map((host) => host.kill()))
    await this.network?.[Symbol.asyncDispose]()
    await rm(this.#folder, { recursive: true, force: true })
  }

  #start(i: number): Promise<Host> {
    const { network } = this
    const known = this.hosts[i]?.addresses[0]?.replace(/\/p2p\/.*/, '')
    const listen = network === undefined ? (known ?? '/ip4/127.0.0.1/tcp/0') : `/ip4/${network.address(i)}/tcp/${PORT}`
    const options = {
      name: `host-${i}`,
      listen: [listen],
      bootstrap: this.hosts.flatMap((host, other) => (other === i || host.exited ? [] : host.addresses.slice(0, 1))),
      dataDir: this.path(String(i))
    }
    return hostProcess(HOST_SCRIPT, options, i < this.count ? {} : undefined, network?.namespace(i))
  }
}
